package cluster

import (
	"context"
	"flag"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/internal/testkit/proxy"
)

var rounds = flag.Int("rounds", 1, "how often TestHistories injects each fault, and TestImportedStoreHasTheStateOfItsServer ends a server")

// outage is how long a fault lasts that no client can work around. It exceeds the time for which a
// commit awaits its response.
const outage = 1500 * time.Millisecond

// electionTimeout exceeds the longest silence after which a server calls an election.
const electionTimeout = 10 * time.Second

// A fault disturbs a run, and returns when the servers and links work again.
type fault struct {
	name   string
	inject func(*run)
	slow   bool // it needs -long
}

var faults = []fault{
	{name: "step-downs", inject: stepDowns},
	{name: "killed-clients", inject: killClients},
	{name: "slow-member", inject: slowMember},
	{name: "overwrites", inject: overwrite},
	{name: "killed-leader", inject: killLeader},
	{name: "isolated-leader", inject: isolateLeader},
	{name: "lost-messages", inject: loseMessages},
	{name: "isolated-member", inject: isolateMember, slow: true},
	{name: "one-way-leader", inject: deafenLeader, slow: true},
	{name: "partial-partition", inject: separateLeaderAndMember, slow: true},
	{name: "restart", inject: restartUnanswered, slow: true},
}

// TestHistories records the calls of four databases and a plain client during each fault, and checks
// them. With -short it injects only the first two faults, for the race detector.
func TestHistories(t *testing.T) {
	t.Parallel()
	c := startServers(t, 3)
	for round := range uint64(*rounds) {
		seed := *seed + round
		for i, f := range faults {
			if f.slow && !*long || i > 1 && testing.Short() {
				continue
			}
			passed := t.Run(fmt.Sprintf("%s/seed=%d", f.name, seed), func(t *testing.T) {
				cfg := kv.Config{Bucket: fmt.Sprint(f.name, seed)}
				if seed%3 == 2 {
					cfg.History = 4
				}
				r := startRun(t, c, cfg, seed*uint64(len(faults))+uint64(i))
				r.awaitProgress(r.sites...)
				r.awaitSharedCommit()
				f.inject(r)
				r.awaitSharedCommit()
				r.awaitProgress(r.sites...)
				r.check()
				deleteBucket(t, c.js, cfg.Bucket)
			})
			if !passed {
				return // the fault may still be in effect
			}
		}
	}
}

// sitesWithout returns the sites that are bound to another server than the given one.
func (r *run) sitesWithout(server int) []*site {
	return slices.Delete(slices.Clone(r.sites[:len(r.Nodes)]), server, server+1)
}

// member returns a server that does not lead the bucket.
func (r *run) member() int {
	return (r.leader(r.t, r.bucket) + 1 + r.random.IntN(len(r.Nodes)-1)) % len(r.Nodes)
}

// heal ends a partition. The held traffic of each link arrives late, or is lost with its connection.
func (r *run) heal(links []*proxy.Link) {
	for _, link := range links {
		if r.random.IntN(2) == 0 {
			link.Release()
		} else {
			link.Sever()
		}
	}
}

func stepDowns(r *run) {
	for range 2 {
		r.stepDown(r.bucket)
		r.awaitProgress(r.sites...)
	}
}

// slowMember makes one server lag, which still serves consumers and direct gets.
func slowMember(r *run) {
	const latency = 25 * time.Millisecond
	r.Delay(r.Nodes[r.member()], latency)
	r.awaitProgress(r.sites...)
	r.spreadLatencies()
}

// overwrite has a plain client overwrite keys faster than consumers deliver them, so that copies
// depend on tails. Additional readers sample the states of each copy.
func overwrite(r *run) {
	const writers, writes, readersPerSite = 48, 40, 1
	r.setLatency(0)
	plain := plainBucket(r.t, r.js, r.bucket)
	ctx, stop := context.WithCancel(patient(r.t))
	var writing, reading sync.WaitGroup
	for i := range writers {
		c := r.newClient(fmt.Sprint("overwriter", i))
		writing.Go(func() {
			for range writes {
				_ = c.putPlain(ctx, plain, c.pick(notes)) // the history has the outcome
			}
		})
	}
	for i := range readersPerSite * len(r.sites) {
		c, b := r.newClient(fmt.Sprint("reader", i)), r.sites[i%len(r.sites)].bucket
		reading.Go(func() {
			for ctx.Err() == nil {
				_ = c.transact(ctx, b, audit)
			}
		})
	}
	writing.Wait()
	stop()
	reading.Wait()
}

func killLeader(r *run) {
	leader := r.leader(r.t, r.bucket)
	r.Nodes[leader].Kill()
	r.awaitProgress(r.sitesWithout(leader)...)
	require.NoError(r.t, r.Nodes[leader].Start(patient(r.t)))
}

// isolate cuts a server off from the others, until these have made progress. Its clients still reach it.
func (r *run) isolate(server int) {
	routes := hold(r.Routes(r.Nodes[server]))
	r.awaitProgress(r.sitesWithout(server)...)
	r.heal(routes)
}

// isolateLeader leaves a deposed leader that still considers itself the leader.
func isolateLeader(r *run) { r.isolate(r.leader(r.t, r.bucket)) }

func isolateMember(r *run) { r.isolate(r.member()) }

// separateLeaderAndMember makes a member call elections that the leader hears of only through the
// third server.
func separateLeaderAndMember(r *run) {
	routes := hold(r.routesBetween(r.Nodes[r.leader(r.t, r.bucket)], r.Nodes[r.member()]))
	time.Sleep(electionTimeout)
	r.heal(routes)
}

// deafenLeader holds one direction of each route of the leader.
func deafenLeader(r *run) {
	routes := r.Routes(r.Nodes[r.leader(r.t, r.bucket)])
	for _, link := range routes {
		link.Hold(proxy.Direction(r.random.IntN(2)))
	}
	time.Sleep(electionTimeout)
	r.heal(routes)
}

// loseMessages interrupts the requests or the responses of each database that has a link.
func loseMessages(r *run) {
	for round := range 2 {
		var links []*proxy.Link
		for i, s := range r.sites[:len(r.Nodes)] {
			s.link.Hold(proxy.Direction((round + i) % 2))
			links = append(links, s.link)
		}
		time.Sleep(outage)
		r.heal(links)
		r.awaitProgress(r.sites...)
	}
}

// restartUnanswered loses responses, and then restarts all servers. They forget the IDs of the
// unanswered commits that other clients have overwritten.
func restartUnanswered(r *run) {
	bound, roaming := r.sites[:len(r.Nodes)], r.sites[len(r.Nodes)]
	for _, s := range bound {
		s.link.Hold(proxy.Responses)
	}
	r.awaitProgress(roaming)
	r.restart(r.t)
	for _, s := range bound {
		s.link.Sever()
	}
}
