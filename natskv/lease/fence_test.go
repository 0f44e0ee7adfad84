package lease_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/internal/testkit/testsize"
	"github.com/revkv/kv/natskv"
	"github.com/revkv/kv/natskv/explore"
	"github.com/revkv/kv/natskv/lease"
	"github.com/revkv/kv/natskv/typed"
)

// A Report has the token of the lease under which it was written.
type Report struct {
	Token uint64
	Text  string
}

// write replaces the report, unless a later holder of the lease has written it.
func write(ctx context.Context, b jetstream.KeyValue, token uint64, text string) error {
	_, err := typed.New[Report](b).Edit(ctx, "report", func(old typed.Entry[Report]) (Report, error) {
		if old.Value.Token > token {
			return Report{}, lease.ErrLost
		}
		return Report{token, text}, nil
	})
	return err
}

// The lease protects a key of a bucket. The value of that key has the newest token.
func Example_fencedKey() {
	ctx := context.Background()
	js := natskv.New(kv.New()) // or jetstream.New with a connection to a cluster
	b, err := js.CreateKeyValue(ctx, jetstream.KeyValueConfig{Bucket: "reports"})
	if err != nil {
		log.Fatal(err)
	}
	for _, node := range []string{"node-1", "node-2"} {
		l, err := lease.Acquire(ctx, b, "leader", lease.Options{Holder: node})
		if err != nil {
			log.Fatal(err)
		}
		fmt.Println(node, write(ctx, b, l.Token(), "by "+node))
		if node == "node-2" {
			fmt.Println("node-1, late:", write(ctx, b, 1, "by node-1"))
		}
		if err := l.Release(ctx); err != nil {
			log.Fatal(err)
		}
	}
	// Output:
	// node-1 <nil>
	// node-2 <nil>
	// node-1, late: lease: lost
}

// overwrite is write without the fence.
func overwrite(ctx context.Context, b jetstream.KeyValue, token uint64, text string) error {
	_, err := typed.New[Report](b).Put(ctx, "report", Report{token, text})
	return err
}

// Two nodes write a report before and after their work, and do not notice when they lose the lease. The
// fence has to protect the report. Without it the test fails, but only if the work outlasts the TTL.
func TestFencedKeyWithFaults(t *testing.T) {
	if testing.Short() {
		testsize.SkipUnlessFull(t)
	}
	const ttl = 10 * time.Second
	options := explore.Options{Bucket: jetstream.KeyValueConfig{History: 10}, Pause: 2 * ttl, Limit: time.Hour}
	for _, test := range []struct {
		name  string
		write func(ctx context.Context, b jetstream.KeyValue, token uint64, text string) error
		work  time.Duration
		fails bool
	}{
		{"with a fence", write, ttl * 3 / 2, false},
		{"without a fence", overwrite, ttl * 3 / 2, true},
		{"without a fence, but the work is short", overwrite, time.Second, false},
	} {
		t.Run(test.name, func(t *testing.T) {
			story := explore.Story(t, options, func(t *explore.T) {
				var nodes sync.WaitGroup
				for _, name := range []string{"ann", "bob"} {
					nodes.Go(func() {
						b := t.Client(name)
						l, err := lease.Acquire(t.Context(), b, "leader", lease.Options{Holder: name, TTL: ttl})
						if err != nil {
							t.GiveUp(err)
						}
						defer func() { _ = l.Release(t.Context()) }()
						for _, text := range []string{"begun", "done"} {
							err := test.write(t.Context(), b, l.Token(), text)
							if errors.Is(err, lease.ErrLost) {
								return
							}
							if err != nil {
								t.GiveUp(err)
							}
							time.Sleep(test.work)
						}
					})
				}
				nodes.Wait()
				checkTokens(t)
			})
			t.Log(story)
			require.Equal(t, test.fails, story != "")
			require.NotContains(t, story, "varies", "the ids of leases are random, but not here")
		})
	}
}

// checkTokens fails if a report has an older token than the one before it.
func checkTokens(t *explore.T) {
	reports, err := typed.New[Report](t.Bucket()).History(t.Context(), "report")
	if err != nil && !errors.Is(err, jetstream.ErrKeyNotFound) {
		t.Fatal(err)
	}
	for i := 1; i < len(reports); i++ {
		if reports[i].Value.Token < reports[i-1].Value.Token {
			t.Errorf("%q has an older token than the report before it", reports[i].Value.Text)
		}
	}
}
