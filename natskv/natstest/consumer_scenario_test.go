package natstest

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"strings"
	"time"

	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/require"
)

// A scenario is a bucket, one consumer, and what clients do with them. The generator avoids the
// differences that natskv/doc.go lists, and says so where it does.
type scenario struct {
	bucketConfig  jetstream.KeyValueConfig
	config        jetstream.ConsumerConfig
	removes       bool // entries are overwritten or expire
	purges        bool
	initialWrites []scenarioStep
	steps         []scenarioStep
}

type scenarioStep struct {
	name   string
	writes bool
	do     func(*player)
}

// Steps begin at multiples of stepInterval. All timers have other fractions of it, so that their
// order does not depend on the millisecond that a server adds to some of them.
const (
	stepInterval  = time.Second
	shortAckWait  = 4*time.Second + 23*time.Millisecond
	longAckWait   = 9*time.Second + 61*time.Millisecond
	nakDelay      = 2*time.Second + 157*time.Millisecond
	requestExpiry = 3*time.Second + 900*time.Millisecond
	bucketTTL     = 20*time.Second + 450*time.Millisecond
)

var (
	scenarioKeys    = []string{"a.1", "a.2", "b.1", "b.2", "c.1"}
	scenarioFilters = [][]string{{"$KV.B.>"}, {"$KV.B.a.>"}, {"$KV.B.b.>"}, {"$KV.B.a.>", "$KV.B.c.>"}}
)

// The ways in which the clients of a scenario receive entries.
const (
	byPullRequests = iota
	byFetch
	byConsume
	byPush
	numWays
)

type scenarioGenerator struct {
	*rand.Rand
	scenario
	way    int
	noWait bool
	writes int
}

func oneOf[T any](g *scenarioGenerator, choices ...T) T { return choices[g.IntN(len(choices))] }

func randomScenario(seed uint64) scenario {
	g := &scenarioGenerator{Rand: rand.New(rand.NewPCG(seed, 0)), way: int(seed % numWays)}
	g.noWait = g.IntN(2) == 0
	g.chooseConfigs()
	for _, key := range scenarioKeys { // every filter matches an entry when the consumer is created
		g.initialWrites = append(g.initialWrites, g.put(key))
	}
	for range g.IntN(4) {
		g.initialWrites = append(g.initialWrites, g.put(oneOf(g, scenarioKeys...)))
	}
	for range 40 {
		g.steps = append(g.steps, oneOf(g, g.write, g.write, g.write, g.read, g.read, g.respond, g.respond, g.respond, g.update, g.wait)())
	}
	return g.scenario
}

func (g *scenarioGenerator) chooseConfigs() {
	g.bucketConfig = jetstream.KeyValueConfig{Bucket: "B", History: oneOf[uint8](g, 1, 1, 2, 3)}
	g.bucketConfig.RePublish = oneOf(g, nil, &jetstream.RePublish{Source: "$KV.B.>", Destination: "changes.>"})
	cfg := &g.config
	cfg.Durable = "D"
	cfg.AckPolicy = oneOf(g, jetstream.AckExplicitPolicy, jetstream.AckExplicitPolicy, jetstream.AckAllPolicy, jetstream.AckNonePolicy)
	cfg.DeliverPolicy = oneOf(g, jetstream.DeliverAllPolicy, jetstream.DeliverAllPolicy, jetstream.DeliverNewPolicy, jetstream.DeliverLastPolicy,
		jetstream.DeliverLastPerSubjectPolicy, jetstream.DeliverByStartSequencePolicy)
	if cfg.DeliverPolicy == jetstream.DeliverByStartSequencePolicy {
		cfg.OptStartSeq = 1 + g.Uint64N(10)
	}
	cfg.FilterSubjects = oneOf(g, scenarioFilters...)
	if g.way == byPush {
		cfg.DeliverSubject = "deliver"
		cfg.DeliverGroup = oneOf(g, "", "workers")
	}
	if cfg.AckPolicy != jetstream.AckNonePolicy {
		cfg.AckWait = oneOf(g, shortAckWait, longAckWait, time.Hour)
		cfg.MaxAckPending = oneOf(g, 1, 2, 4, 100)
	}
	if cfg.AckPolicy == jetstream.AckExplicitPolicy {
		cfg.MaxDeliver = oneOf(g, -1, 1, 2, 3)
		if cfg.MaxDeliver != 1 && g.IntN(4) == 0 {
			cfg.BackOff = []time.Duration{shortAckWait, longAckWait}
		}
	}
	// With AckAll, a server acknowledges the entries before a removed one. With a snapshot, it
	// subtracts removed revisions from the pending count even if they are not in the snapshot.
	g.removes = cfg.AckPolicy != jetstream.AckAllPolicy && !g.hasSnapshot() && g.IntN(4) > 0
	// After a purge, a server can keep purged entries unacknowledged, and delays redeliveries.
	g.purges = g.removes && cfg.AckPolicy == jetstream.AckNonePolicy && g.IntN(2) == 0
	if g.removes && g.IntN(3) == 0 {
		g.bucketConfig.TTL = bucketTTL
		g.bucketConfig.Storage = jetstream.MemoryStorage // with files, expiry follows a clock outside the bubble
	}
	if !g.removes && g.bucketConfig.History > 1 {
		g.bucketConfig.History = jetstream.KeyValueMaxHistory
	}
}

func (g *scenarioGenerator) hasSnapshot() bool {
	return g.config.DeliverPolicy == jetstream.DeliverLastPerSubjectPolicy && g.bucketConfig.History > 1
}

func createStep(s *scenario) scenarioStep {
	cfg, _ := json.Marshal(s.config)
	name := fmt.Sprintf("history %d, TTL %v, create %s", s.bucketConfig.History, s.bucketConfig.TTL, cfg)
	return scenarioStep{name: name, do: func(p *player) { p.configure(s.config) }}
}

func (g *scenarioGenerator) put(key string) scenarioStep {
	g.writes++
	if !g.removes && g.bucketConfig.History == 1 {
		key = fmt.Sprint(key, ".", g.writes)
	}
	value := make([]byte, g.writes)
	return scenarioStep{name: "put " + key, writes: true, do: func(p *player) {
		_, err := p.bucket.Put(p.Context(), key, value)
		require.NoError(p, err)
	}}
}

func (g *scenarioGenerator) write() scenarioStep {
	key := oneOf(g, scenarioKeys...)
	switch n := g.IntN(8); {
	case n == 0 && g.removes:
		return scenarioStep{name: "delete " + key, writes: true, do: func(p *player) { require.NoError(p, p.bucket.Delete(p.Context(), key)) }}
	case n == 1 && g.purges:
		return scenarioStep{name: "purge " + key, writes: true, do: func(p *player) { require.NoError(p, p.bucket.Purge(p.Context(), key)) }}
	default:
		return g.put(key)
	}
}

func (g *scenarioGenerator) read() scenarioStep {
	batch := oneOf(g, 1, 2, 5)
	switch g.way {
	case byPullRequests:
		expires := fmt.Sprintf(`,"expires":%d`, requestExpiry)
		options := oneOf(g, "", expires)
		if !g.hasSnapshot() && g.IntN(2) == 0 { // a server loses an entry of the snapshot that exceeds max_bytes
			options = fmt.Sprintf(`%s,"max_bytes":%d`, expires, oneOf(g, 10, 200))
		}
		if g.noWait { // at MaxAckPending, the timer of any request makes a server complete the no-wait requests
			options = oneOf(g, "", `,"no_wait":true`, `,"no_wait":true`)
		}
		if g.config.AckPolicy == jetstream.AckNonePolicy && !g.noWait && g.IntN(4) == 0 {
			batch, options = 1, expires+`,"no_wait":true`
		}
		body := fmt.Sprintf(`{"batch":%d%s}`, batch, options)
		return scenarioStep{name: "pull " + body, do: func(p *player) { p.pull(body) }}
	case byFetch:
		if g.IntN(2) == 0 {
			return scenarioStep{name: fmt.Sprint("fetch without waiting ", batch), do: func(p *player) { p.fetch(p.consumer.FetchNoWait(batch)) }}
		}
		return scenarioStep{name: fmt.Sprint("fetch ", batch), do: func(p *player) {
			p.fetch(p.consumer.Fetch(batch, jetstream.FetchMaxWait(2*stepInterval)))
		}}
	case byConsume:
		return scenarioStep{name: "start or stop consuming", do: (*player).toggleConsuming}
	default:
		group := oneOf(g, "", "workers", g.config.DeliverGroup)
		return scenarioStep{name: fmt.Sprintf("subscribe or unsubscribe in group %q", group), do: func(p *player) { p.toggleSubscription(group) }}
	}
}

func (g *scenarioGenerator) respond() scenarioStep {
	back := oneOf(g, 0, 0, 1, 1, 2, 3, 5)
	body := oneOf(g, "+ACK", "+ACK", "+ACK", "-NAK", "-NAK", "-NAK "+nakDelay.String(), "+WPI", "+TERM", "+TERM reason")
	if len(g.config.BackOff) > 0 && body == "-NAK "+nakDelay.String() {
		body = "-NAK" // a server adds a step of BackOff to the delay
	}
	return scenarioStep{name: fmt.Sprint(body, " for the latest delivery - ", back), do: func(p *player) { p.respond(back, body) }}
}

func (g *scenarioGenerator) update() scenarioStep {
	change := func(name string, value any, set func(*jetstream.ConsumerConfig)) scenarioStep {
		return scenarioStep{name: fmt.Sprint("update ", name, " ", value), do: func(p *player) {
			cfg := p.config
			set(&cfg)
			p.configure(cfg)
		}}
	}
	hasAcks := g.config.AckPolicy != jetstream.AckNonePolicy
	// A server keeps the snapshot of the old filter. In a bubble, it also searches for entries once
	// more when a request expires, because its timer fires exactly at the deadline.
	canChangeFilters := !g.hasSnapshot() && (g.way != byPullRequests || g.noWait)
	switch n := g.IntN(8); {
	case n < 3 && canChangeFilters:
		filters := oneOf(g, scenarioFilters...)
		if g.removes && hasAcks {
			filters = scenarioFilters[0] // a server misses the removal of entries outside the new filter
		}
		step := change("filters", filters, func(cfg *jetstream.ConsumerConfig) { cfg.FilterSubjects = filters })
		if g.way == byFetch {
			return step
		}
		// A server serves the clients that are already waiting only after the next matching write.
		put := g.put(strings.NewReplacer("$KV.B.", "", ">", fmt.Sprint("new", g.writes)).Replace(filters[0]))
		return scenarioStep{name: step.name + ", " + put.name, writes: true, do: func(p *player) {
			step.do(p)
			put.do(p)
		}}
	case n == 3 && hasAcks:
		limit := oneOf(g, 1, 3, 100)
		return change("MaxAckPending", limit, func(cfg *jetstream.ConsumerConfig) { cfg.MaxAckPending = limit })
	case n == 4 && hasAcks:
		wait := oneOf(g, shortAckWait, longAckWait)
		return change("AckWait", wait, func(cfg *jetstream.ConsumerConfig) { cfg.AckWait = wait })
	case n == 5 && g.config.AckPolicy == jetstream.AckExplicitPolicy:
		limit := oneOf(g, -1, 1, 2, 3)
		return change("MaxDeliver", limit, func(cfg *jetstream.ConsumerConfig) { cfg.MaxDeliver = limit })
	case n == 6 || g.hasSnapshot():
		return change("immutable settings", "", func(cfg *jetstream.ConsumerConfig) {
			cfg.MemoryStorage = true
			cfg.AckPolicy = jetstream.AckAllPolicy
		})
	default:
		return change("HeadersOnly", "", func(cfg *jetstream.ConsumerConfig) { cfg.HeadersOnly = !cfg.HeadersOnly })
	}
}

func (g *scenarioGenerator) wait() scenarioStep {
	d := oneOf[time.Duration](g, 1, 4, 10) * stepInterval
	return scenarioStep{name: fmt.Sprint("wait ", d), do: func(*player) { time.Sleep(d) }}
}
