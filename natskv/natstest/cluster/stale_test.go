package cluster

import (
	"context"
	"errors"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/internal/testkit/proxy"
	injected "github.com/revkv/kv/natskv/faults"
	"github.com/revkv/kv/natskv/natskvtest"
)

// A healthy replica lags only by chance, so this test holds back its traffic. Its answers must be
// those of faults.StaleGet. The rejected Create is not staged, because it needs responses from both
// the leader and that replica.
func TestLaggingReplicaAnswersLikeStaleGet(t *testing.T) {
	t.Parallel()
	c := startNetwork(t, 3)
	cfg := jetstream.KeyValueConfig{Bucket: "b", Replicas: 3}
	eventually(t, func(ctx context.Context) error { return errorOf(c.js.CreateKeyValue(ctx, cfg)) })
	i := c.leader(t, cfg.Bucket)
	follower := c.Nodes[(i+1)%len(c.Nodes)]
	js, _ := connectOverLink(t, c.Nodes[i])
	writer := plainBucket(t, js, cfg.Bucket)
	js, _ = connectOverLink(t, follower)
	reader := plainBucket(t, js, cfg.Bucket)
	fake := natskvtest.Options{AcceptReplicas: true}.Bucket(t, cfg)

	writeOldValues(t, fake)
	want := []string{"old", notFound, "old", "old", notFound}
	require.Equal(t, want, staleAnswers(t, injected.Wrap(fake, injected.StaleGet), writeChanges(t, fake)))

	writeOldValues(t, writer)
	isolateOnceItHas(t, c.Routes(follower), reader, "purged")
	require.Equal(t, want, staleAnswers(t, reader, writeChanges(t, writer)))
}

func writeOldValues(t *testing.T, b jetstream.KeyValue) {
	for _, key := range []string{"overwritten", "deleted", "purged"} {
		eventually(t, func(ctx context.Context) error { return errorOf(b.PutString(ctx, key, "old")) })
	}
}

// writeChanges writes each key once more, and returns the newest revision of the overwritten one.
func writeChanges(t *testing.T, b jetstream.KeyValue) (revision uint64) {
	eventually(t, func(ctx context.Context) (err error) {
		revision, err = b.PutString(ctx, "overwritten", "new")
		return errors.Join(err, errorOf(b.PutString(ctx, "created", "new")), b.Delete(ctx, "deleted"), b.Purge(ctx, "purged"))
	})
	return revision
}

// isolateOnceItHas holds the routes of the server of b when that has applied the write of a key.
func isolateOnceItHas(t *testing.T, routes []*proxy.Link, b jetstream.KeyValue, key string) {
	eventually(t, func(ctx context.Context) error {
		hold(routes)
		answer, err := firstAnswer(ctx, func(ctx context.Context) (jetstream.KeyValueEntry, error) { return b.Get(ctx, key) })
		if err == nil && answer != notFound {
			return nil
		}
		for _, link := range routes {
			link.Release()
		}
		return errors.Join(errors.New("the replica lacks the key"), err)
	})
}

func staleAnswers(t *testing.T, b jetstream.KeyValue, newest uint64) (answers []string) {
	add := func(read func(context.Context) (jetstream.KeyValueEntry, error)) {
		answer, err := firstAnswer(patient(t), read)
		require.NoError(t, err)
		answers = append(answers, answer)
	}
	for _, key := range []string{"overwritten", "created", "deleted", "purged"} {
		add(func(ctx context.Context) (jetstream.KeyValueEntry, error) { return b.Get(ctx, key) })
	}
	add(func(ctx context.Context) (jetstream.KeyValueEntry, error) {
		return b.GetRevision(ctx, "overwritten", newest)
	})
	return answers
}

const notFound = "not found"

// firstAnswer returns a value or notFound. It starts reads without waiting for earlier ones, because
// those that a server forwards over a held route get no response.
func firstAnswer(ctx context.Context, read func(context.Context) (jetstream.KeyValueEntry, error)) (string, error) {
	const interval = 20 * time.Millisecond
	var attempts sync.WaitGroup
	defer attempts.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	answers := make(chan string)
	for {
		attempts.Go(func() {
			answer := notFound
			if e, err := read(ctx); err == nil {
				answer = string(e.Value())
			} else if !errors.Is(err, jetstream.ErrKeyNotFound) {
				return
			}
			select {
			case answers <- answer:
			case <-ctx.Done():
			}
		})
		select {
		case answer := <-answers:
			return answer, nil
		case <-ctx.Done():
			return "", ctx.Err()
		case <-time.After(interval):
		}
	}
}
