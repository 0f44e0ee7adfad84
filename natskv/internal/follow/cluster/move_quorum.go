package cluster

import (
	"context"
	"crypto/rand"
	"errors"
	"net/http"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/revkv/kv/natskv/internal/streamcfg"
)

// A move must not return while only one server has the data, or the loss of that server would lose
// the bucket. Raft does not ensure that here, because restored messages are not in the Raft log:
// each new replica fetches them from the leader. The obvious test is to wait until the stream info
// reports the replicas as current. But the leader reports lag only from a replica's request until
// it has sent the last message. Before and after that, a replica that is reported as current may
// store nothing.
//
// So the move asks the replicas themselves. In this file, a probe is an unreplicated consumer of
// new messages. The cluster places it on a random replica, and it starts after the last message in
// that replica's store, which the response reveals. If the backup ends at revision 900 and a probe
// on server B starts after 900, then B has all messages, because a replica stores them in order.
// With the leader, that is a majority of three. A replica cannot lead until it has fetched all
// messages.
//
// A user who cannot create probes has to trust the leader's report, once it has held for
// catchUpDelay.

const (
	quorumInterval = 50 * time.Millisecond

	// catchUpDelay is how long the leader's report must hold for a user who cannot create probes.
	catchUpDelay = time.Second

	// probePatience is how long all probes may fail before they count as forbidden.
	probePatience = time.Minute
)

// awaitQuorum waits until a majority of the replicas stores the restored messages.
func (t *restore) awaitQuorum(ctx context.Context) error {
	replicas := t.backup.stream.Replicas
	probes := &prober{remote: t.remote, stream: t.backup.stream.Name, timeout: firstTimeout, stored: map[string]uint64{}}
	isCurrent := func(p *jetstream.PeerInfo) bool { return p.Current && p.Lag == 0 }
	isComplete := func(p *jetstream.PeerInfo) bool { return probes.stored[p.Name] >= t.backup.state.LastSeq }
	for lagging := time.Now(); ; {
		info, err := t.remote.info(ctx, t.backup.bucket)
		if err != nil {
			return err
		}
		switch {
		case streamcfg.MoveOf(&info.Config) != t.id, info.State.LastSeq < t.backup.state.LastSeq:
			return errors.New("the server has lost the restored messages")
		case replicas == 1:
			return nil
		case !isScaled(info.Cluster, replicas), !isMajority(info.Cluster, isCurrent):
			lagging = time.Now()
		case isMajority(info.Cluster, isComplete):
			return nil
		case probes.canSucceed():
			probes.probe(ctx)
		case time.Since(lagging) >= catchUpDelay:
			return nil
		}
		if err := t.remote.pause(ctx, quorumInterval); err != nil {
			return err
		}
	}
}

// isScaled reports whether a stream has a leader, and all replicas can vote for its successor.
// Desired is set while the members of the stream are changing.
func isScaled(c *jetstream.ClusterInfo, replicas int) bool {
	return c != nil && c.Leader != "" && c.Desired == nil && 1+len(c.Replicas) >= replicas
}

// isMajority reports whether the leader and the selected replicas are a majority.
func isMajority(c *jetstream.ClusterInfo, selects func(*jetstream.PeerInfo) bool) bool {
	selected := 1
	for _, peer := range c.Replicas {
		if selects(peer) {
			selected++
		}
	}
	return 2*selected > 1+len(c.Replicas)
}

// A prober finds out which messages the replicas of a stream store.
type prober struct {
	remote  *remote
	stream  string
	timeout time.Duration

	stored       map[string]uint64 // the last sequence, by the name of the server
	failingSince time.Time         // zero if the last probe has succeeded
	isForbidden  bool              // by the user's permissions, the account's tiers or the stream's settings
}

func (p *prober) canSucceed() bool {
	return !p.isForbidden && (p.failingSince.IsZero() || time.Since(p.failingSince) < probePatience)
}

// probe asks a random replica. It does not repeat the request, because that replica may be down.
func (p *prober) probe(ctx context.Context) {
	if p.failingSince.IsZero() {
		p.failingSince = time.Now()
	}
	r := p.remote
	cfg := jetstream.ConsumerConfig{
		Name:          "revkv-probe-" + rand.Text(),
		DeliverPolicy: jetstream.DeliverNewPolicy,
		MemoryStorage: true,
		Replicas:      1,
	}
	path := p.stream + "." + cfg.Name
	consumer, err := request(ctx, r, "CONSUMER.CREATE."+path, p.timeout, func(ctx context.Context) (jetstream.Consumer, error) {
		return r.js.CreateConsumer(ctx, p.stream, cfg)
	})
	switch {
	case errors.Is(err, errNoResponse):
		p.timeout = longer(p.timeout)
	case err != nil:
		p.isForbidden = forbidsProbes(err)
		return
	case consumer.CachedInfo().Cluster != nil:
		info := consumer.CachedInfo()
		p.stored[info.Cluster.Leader] = info.Delivered.Stream
		p.failingSince = time.Time{}
	}
	// If this fails, the server removes the consumer when it has been idle for some seconds.
	_, _ = request(ctx, r, "CONSUMER.DELETE."+path, p.timeout, func(ctx context.Context) (any, error) {
		return nil, r.js.DeleteConsumer(ctx, p.stream, cfg.Name)
	})
}

// forbidsProbes reports whether every later probe would fail with the same error.
func forbidsProbes(err error) bool {
	if errors.Is(err, jetstream.ErrMaximumConsumersLimit) { // an earlier probe remains
		return false
	}
	api, isRejection := errors.AsType[*jetstream.APIError](err)
	return isRejection && api.Code == http.StatusBadRequest || errors.Is(err, nats.ErrPermissionViolation)
}
