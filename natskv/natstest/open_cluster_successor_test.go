package natstest

import (
	"bytes"
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/natskv"
)

// These tests replace a bucket during a long call. The successor has the same keys and the same last
// revision, and the caller receives neither advisories nor notices.

const successorKeys = 300

// A successorTest has a database whose link fails at a certain request.
type successorTest struct {
	*sweepTest
	cfg   kv.Config
	js    jetstream.JetStream
	db    *kv.DB
	b     *kv.Bucket
	armed atomic.Bool
}

// A linkFault calls replace while it has a request in transit, and returns the traffic that arrives.
type linkFault struct {
	hit          func(link *distantLink, data []byte, replace func()) []byte
	losesRequest bool
}

var linkFaults = map[string]linkFault{
	"stall": {hit: func(_ *distantLink, data []byte, replace func()) []byte {
		replace()
		return data
	}},
	"outage": {losesRequest: true, hit: func(link *distantLink, _ []byte, replace func()) []byte {
		link.Delay(0) // see distantLink.connect
		replace()
		link.Sever()
		return nil
	}},
}

// withSuccessor runs a test in which a fault hits the first request with a text once it is armed.
func withSuccessor(t *testing.T, denied []string, request string, fault linkFault, replace, test func(*successorTest)) {
	asUserWithout(t, denied, func(c *sweepTest) {
		isolateTimers(c.T)
		c.options.Users[1].Permissions.Subscribe = &server.SubjectPermission{Allow: []string{"_INBOX.>"}}
		require.NoError(c, c.server.ReloadOptions(c.options))
		s := &successorTest{sweepTest: c, cfg: kv.Config{Bucket: "b", History: 5, DeleteMarkerTTL: time.Minute}}
		link := &distantLink{server: c.server}
		var once sync.Once
		link.EditRequests = func(data []byte) []byte {
			if s.armed.Load() && bytes.Contains(data, []byte(request)) {
				once.Do(func() { data = fault.hit(link, data, func() { replace(s) }) })
			}
			return data
		}
		nc := link.connect(c.T, nats.UserInfo("limited", "x"), nats.MaxReconnects(-1), nats.ReconnectWait(time.Millisecond))
		link.Delay(sweepLatency)
		s.js = jetStream(c, nc)
		s.db = c.openWith(s.js)
		s.b = c.ensure(s.db, s.cfg)
		c.putAndDeleteAll(s.b, "k", successorKeys)
		test(s)
	})
}

func (s *successorTest) recreate() {
	require.NoError(s, s.plain.DeleteKeyValue(s.ctx, "b"))
	db := s.open()
	defer db.Close()
	b := s.ensure(db, s.cfg)
	s.applyTo(b, "k", successorKeys, putSome)
	s.applyTo(b, "k", successorKeys, putSome)
}

// lostValues returns how many keys of the successor have no value once everything has settled.
func (s *successorTest) lostValues() int {
	time.Sleep(30 * time.Second)
	return successorKeys - len(s.values(s.bucket(s.cfg)))
}

func TestClusterCallSparesRecreatedBucket(t *testing.T) {
	const purge = "PUB $JS.API.STREAM.PURGE."
	sweep := func(s *successorTest) error {
		time.Sleep(2 * s.cfg.DeleteMarkerTTL)
		return errOf(s.b.Get(s.ctx, "k0"))
	}
	for name, call := range map[string]struct {
		denied   []string
		request  string
		inFlight int // at most
		run      func(*successorTest) error
	}{
		"Erase":           {request: purge, inFlight: successorKeys, run: func(s *successorTest) error { return errOf(s.b.Erase(s.ctx, ">", 1000)) }},
		"PurgeDeletes":    {request: purge, inFlight: 32, run: func(s *successorTest) error { return s.b.PurgeDeletes(s.ctx, 0) }},
		"sweep":           {request: purge, inFlight: 1, run: sweep},
		"sweep by writes": {denied: []string{purgeSubjects}, request: "Nats-Rollup: sub", inFlight: 32, run: sweep},
	} {
		for faultName, fault := range linkFaults {
			t.Run(name+"/"+faultName, func(t *testing.T) {
				withSuccessor(t, call.denied, call.request, fault, (*successorTest).recreate, func(s *successorTest) {
					s.armed.Store(true)
					assert.ErrorIs(s, call.run(s), kv.ErrBucketDeleted)
					if fault.losesRequest {
						assert.Zero(s, s.lostValues())
					} else {
						assert.LessOrEqual(s, s.lostValues(), call.inFlight)
					}
				})
			})
		}
	}
}

func TestClusterLoadStopsAtRecreatedBucket(t *testing.T) {
	withSuccessor(t, nil, "PUB $KV.b.loaded.", linkFaults["outage"], (*successorTest).recreate, func(s *successorTest) {
		s.armed.Store(true)
		_, err := s.b.Load(s.ctx, func(yield func(string, []byte) bool) {
			for i := 0; i < 3000 && yield(fmt.Sprint("loaded.", i), nil); i++ {
			}
		})
		assert.Error(s, err)
		assert.Equal(s, 2*successorKeys, s.messages())
	})
}

func TestClusterChangeSparesRecreatedBucket(t *testing.T) {
	for request, change := range map[string]func(*successorTest){
		"STREAM.UPDATE.": func(s *successorTest) {
			assert.ErrorIs(s, errOf(s.db.UpdateBucket(s.ctx, kv.Config{Bucket: "b", History: 1})), kv.ErrOutcomeUnknown)
		},
		"STREAM.DELETE.": func(s *successorTest) { assert.NoError(s, s.db.DeleteBucket(s.ctx, "b")) },
	} {
		t.Run(request, func(t *testing.T) {
			withSuccessor(t, nil, request, linkFaults["outage"], (*successorTest).recreate, func(s *successorTest) {
				s.armed.Store(true)
				change(s)
				assert.Equal(s, 2*successorKeys, s.messages())
			})
		})
	}
}

// A restored stream keeps its creation time. It can end at, or beyond, its former last revision.
func TestClusterPurgeDeletesSparesRestoredBucket(t *testing.T) {
	for _, rewritten := range []int{successorKeys, successorKeys + 10} {
		for name, fault := range linkFaults {
			t.Run(fmt.Sprint(name, "/", rewritten), func(t *testing.T) {
				js := new(sameCreation)
				restore := func(s *successorTest) {
					s.recreate()
					s.applyTo(s.bucket(s.cfg), "k", rewritten-successorKeys, putSome)
				}
				withSuccessor(t, nil, "STREAM.PURGE.", fault, restore, func(s *successorTest) {
					js.JetStream = s.js
					js.created = s.stream().CachedInfo().Created
					b := s.ensure(s.openWith(js, natskv.FreshReads()), s.cfg)
					s.armed.Store(true)
					assert.ErrorIs(s, b.PurgeDeletes(s.ctx, 0), kv.ErrPositionLost)
					assert.LessOrEqual(s, s.lostValues(), map[bool]int{false: 32}[fault.losesRequest])
					assert.NoError(s, errOf(b.Put(s.ctx, "k0", nil)), "the handle survives")
				})
			})
		}
	}
}

// sameCreation presents a recreated stream as a restored one.
type sameCreation struct {
	jetstream.JetStream
	created time.Time
}

func (js *sameCreation) Stream(ctx context.Context, name string) (jetstream.Stream, error) {
	s, err := js.JetStream.Stream(ctx, name)
	if err != nil {
		return nil, err
	}
	s.CachedInfo().Created = js.created
	return sameCreationStream{s, js.created}, nil
}

type sameCreationStream struct {
	jetstream.Stream
	created time.Time
}

func (s sameCreationStream) Info(ctx context.Context, opts ...jetstream.StreamInfoOpt) (*jetstream.StreamInfo, error) {
	info, err := s.Stream.Info(ctx, opts...)
	if err == nil {
		info.Created = s.created
	}
	return info, err
}

func TestClusterWritesShareAFailedSweep(t *testing.T) {
	asUserWithout(t, []string{purgeSubjects}, func(c *sweepTest) {
		const writers = 64
		cfg := kv.Config{History: 5, DeleteMarkerTTL: time.Minute, MaxBytes: 5000}
		p := c.process(cfg)
		c.putAndDeleteAll(p.Bucket, "k", 3)
		plain := c.plainBucket()
		for i := 0; errOf(plain.Put(c.ctx, fmt.Sprint("filler", i), nil)) == nil; i++ { // leaves no room for a sweep
		}
		time.Sleep(cfg.DeleteMarkerTTL)
		p.purges.Store(0)
		var writing sync.WaitGroup
		for i := range writers {
			writing.Go(func() { assert.ErrorIs(c, errOf(p.Put(c.ctx, fmt.Sprint("new", i), nil)), kv.ErrBucketFull) })
		}
		writing.Wait()
		assert.Less(c, p.purges.Load(), int64(writers/4), "each sweep tests the permission")
	})
}

func TestReplicaPurgeDeletesSparesRecreatedBucket(t *testing.T) {
	withSuccessor(t, nil, "PUB $JS.API.STREAM.PURGE.", linkFaults["stall"], (*successorTest).recreate, func(s *successorTest) {
		r, err := natskv.OpenReplica(s.ctx, kv.New(), s.js, "b")
		require.NoError(s, err)
		defer r.Close()
		s.armed.Store(true)
		require.ErrorIs(s, r.PurgeDeletes(s.ctx, jetstream.DeleteMarkersOlderThan(-1)), kv.ErrBucketDeleted)
		require.LessOrEqual(s, s.lostValues(), 32)
	})
}

func TestReplicaPurgeDeletesKeepsYoungMarkers(t *testing.T) {
	onCluster(t, func(c *clusterTest) {
		b := c.bucket(kv.Config{History: 5})
		c.putAndDelete(b, "old")
		time.Sleep(time.Hour)
		marker := c.putAndDelete(b, "young")
		value := c.put(b, "kept", "1")
		r, err := natskv.OpenReplica(c.ctx, kv.New(), c.plain, "b")
		require.NoError(c, err)
		defer r.Close()
		require.NoError(c, r.PurgeDeletes(c.ctx))
		state := c.stream().CachedInfo().State
		require.Equal(c, []uint64{2, marker, value}, []uint64{state.Msgs, state.FirstSeq, state.LastSeq})
	})
}
