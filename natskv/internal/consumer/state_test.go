package consumer_test

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/natskv"
	"github.com/revkv/kv/store/filestore/vfs/crashfs"
)

var consumerRuns = flag.Int("consumers", 4, "how often TestConsumersMissNothing tries each kind of consumer")

// Whatever happens to the process and the machine, a durable consumer delivers each entry that the bucket has in the end.
// A power cut can take entries that were delivered, and others then have their revisions.
func TestConsumersMissNothing(t *testing.T) {
	for _, policy := range []jetstream.AckPolicy{jetstream.AckNonePolicy, jetstream.AckExplicitPolicy, jetstream.AckAllPolicy} {
		t.Run(policy.String(), func(t *testing.T) {
			for seed := range *consumerRuns {
				synctest.Test(t, func(t *testing.T) {
					l := &consumerLife{T: t, rng: rand.New(rand.NewPCG(uint64(seed), 0)), disk: crashfs.New(), done: map[string]bool{}}
					l.cfg = jetstream.ConsumerConfig{Durable: "D", AckPolicy: policy, AckWait: 2 * time.Second, MaxAckPending: 5}
					if policy == jetstream.AckNonePolicy {
						l.cfg.MaxAckPending = 0
					}
					l.run()
					if t.Failed() {
						t.Log("seed", seed)
					}
				})
			}
		})
	}
}

type consumerLife struct {
	*testing.T
	rng  *rand.Rand
	disk *crashfs.FS
	cfg  jetstream.ConsumerConfig
	db   *kv.DB
	b    *kv.Bucket
	nc   *nats.Conn
	c    jetstream.Consumer
	n    int
	done map[string]bool // values that were processed
}

func (l *consumerLife) open() {
	var err error
	l.db, err = kv.Open("db", kv.FileSystem(l.disk), kv.SyncNever())
	require.NoError(l, err)
	l.b, err = l.db.CreateBucket(l.Context(), kv.Config{Bucket: "B", History: 3})
	require.NoError(l, err)
	for range l.rng.IntN(3) {
		l.put() // nobody is connected yet
	}
	l.nc, err = natskv.Connect(l.db)
	require.NoError(l, err)
	js, err := jetstream.New(l.nc)
	require.NoError(l, err)
	l.c, err = js.CreateOrUpdateConsumer(l.Context(), "KV_B", l.cfg)
	require.NoError(l, err)
}

func (l *consumerLife) put() {
	l.n++
	_, err := l.b.Put(l.Context(), fmt.Sprint("k", l.rng.IntN(4)), fmt.Append(nil, l.n))
	require.NoError(l, err)
}

// process processes some entries. A worker may forget to acknowledge one.
func (l *consumerLife) process(n int, forget bool) (got int) {
	batch, err := l.c.FetchNoWait(n)
	require.NoError(l, err)
	for m := range batch.Messages() {
		got++
		if forget && l.cfg.AckPolicy == jetstream.AckExplicitPolicy && l.rng.IntN(3) == 0 {
			continue
		}
		l.done[string(m.Data())] = true
		if l.cfg.AckPolicy != jetstream.AckNonePolicy {
			require.NoError(l, m.DoubleAck(l.Context()))
		}
	}
	return got
}

func (l *consumerLife) run() {
	l.open()
	for range 60 {
		switch n := l.rng.IntN(20); {
		case n < 8:
			l.put()
		case n < 15:
			l.process(1+l.rng.IntN(3), true)
		case n < 18:
			time.Sleep(time.Duration(l.rng.IntN(3000)) * time.Millisecond)
		default:
			after := l.disk
			if l.rng.IntN(2) == 0 {
				after = l.disk.Strict()
			}
			if l.rng.IntN(2) == 0 {
				l.nc.Close()
			}
			require.NoError(l, l.db.Close())
			l.nc.Close()
			l.disk = after
			l.open()
		}
	}
	for l.process(100, false) > 0 || len(l.pending()) > 0 {
		time.Sleep(3 * time.Second)
		if l.cfg.AckPolicy == jetstream.AckNonePolicy {
			break
		}
	}
	for e, err := range l.b.Entries(l.Context(), ">") {
		require.NoError(l, err)
		require.True(l, l.done[string(e.Value)], "%s has %s at revision %d", e.Key, e.Value, e.Revision)
	}
	l.nc.Close()
	require.NoError(l, l.db.Close())
}

// pending returns what the consumer waits for.
func (l *consumerLife) pending() string {
	info, err := l.c.Info(l.Context())
	require.NoError(l, err)
	if info.NumAckPending == 0 && info.NumPending == 0 {
		return ""
	}
	return fmt.Sprint(info.NumAckPending, info.NumPending)
}

// A consumer goes on after an error of the disk.
func TestConsumerAfterReadError(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := crashfs.New()
		db := openDirectory(t, disk)
		nc, js := connect(t, db)
		b, err := js.CreateKeyValue(t.Context(), jetstream.KeyValueConfig{Bucket: "B"})
		require.NoError(t, err)
		_, err = b.PutString(t.Context(), "k", "v")
		require.NoError(t, err)
		c, err := js.CreateConsumer(t.Context(), "KV_B", jetstream.ConsumerConfig{Durable: "D"})
		require.NoError(t, err)
		m, err := c.Next()
		require.NoError(t, err)
		require.NoError(t, m.Nak())
		synctest.Wait()
		disk.Fail(disk.Calls()+1, syscall.EIO)
		m, err = c.Next()
		require.NoError(t, err)
		require.Equal(t, "v", string(m.Data()))
		nc.Close()
		require.NoError(t, db.Close())
	})
}
