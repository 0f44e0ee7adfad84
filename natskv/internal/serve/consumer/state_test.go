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
	"github.com/revkv/kv/internal/testkit/testsize"
	"github.com/revkv/kv/natskv"
	"github.com/revkv/kv/natskv/internal/serve/consumer"
	"github.com/revkv/kv/store/filestore/vfs/crashfs"
)

var consumerRuns = flag.Int("consumers", testsize.Pick(1, 4), "how often TestConsumersMissNothing tries each kind of consumer")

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

// restart closes the only connection to a database and opens a new one, which restores the consumer.
func restart(t *testing.T, db *kv.DB, nc *nats.Conn) jetstream.Consumer {
	t.Helper()
	nc.Close()
	synctest.Wait()
	_, js := connect(t, db)
	c, err := js.Consumer(t.Context(), "KV_B", "D")
	require.NoError(t, err)
	return c
}

func TestSkippedRevisionsSurviveRestart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db := kv.New()
		b := createBucket(t, db, kv.Config{})
		put(t, b, "a", "b")
		nc, js := connect(t, db)
		require.Equal(t, []string{"$KV.B.a"}, fetch(t, configure(t, js, jetstream.ConsumerConfig{FilterSubject: "$KV.B.a"}), 5))
		configure(t, js, jetstream.ConsumerConfig{})
		put(t, b, "c")
		require.Equal(t, []string{"$KV.B.c"}, fetch(t, restart(t, db, nc), 5))
	})
}

func TestFutureStartSurvivesRestart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db := kv.New()
		b := createBucket(t, db, kv.Config{})
		nc, js := connect(t, db)
		configure(t, js, jetstream.ConsumerConfig{DeliverPolicy: jetstream.DeliverByStartSequencePolicy, OptStartSeq: 3})
		c := restart(t, db, nc)
		put(t, b, "a", "b", "c")
		require.Equal(t, []string{"$KV.B.c"}, fetch(t, c, 5))
	})
}

// The attachments are in the released format. They also contain a deleted consumer next to its
// successor, as a crash can leave them.
func TestRestoreSavedState(t *testing.T) {
	const config = `"config":{"durable_name":"D","name":"D","deliver_policy":"all","ack_policy":"explicit","ack_wait":30000000000,
		"max_deliver":3,"replay_policy":"instant","max_waiting":512,"max_ack_pending":1000,"num_replicas":0}`
	synctest.Test(t, func(t *testing.T) {
		db := kv.New()
		b := createBucket(t, db, kv.Config{})
		put(t, b, "a", "b", "c", "d")
		require.NoError(t, b.Attach(t.Context(), consumer.AttachmentName, []byte(
			`[{"name":"D",`+config+`,"created":"1999-01-01T00:00:00Z","sent":0,"last":0,"caught_up":false}]`)))
		require.NoError(t, b.Attach(t.Context(), consumer.AttachmentName+"-1", []byte(
			`[{"name":"D",`+config+`,"created":"1999-02-01T00:00:00Z","sent":6,"last":3,"caught_up":true,
			"unacked":[{"key":"c","revision":3,"number":3,"count":2,"due":"1999-02-01T00:01:00Z"}],
			"exceeded":{"2":"b"},"floor":{"consumer_seq":1,"stream_seq":1}}]`)))
		_, js := connect(t, db)
		c, err := js.Consumer(t.Context(), "KV_B", "D")
		require.NoError(t, err)
		info := c.CachedInfo()
		require.Equal(t, jetstream.SequenceInfo{Consumer: 1, Stream: 1}, info.AckFloor)
		require.Equal(t, 2, info.NumRedelivered)
		require.Equal(t, []string{"$KV.B.c", "$KV.B.d"}, fetch(t, c, 5))
		require.Equal(t, "[]", savedState(t, b), "the deleted consumer cannot return")
	})
}

// A save that fails is repeated when the last connection closes.
func TestFailedSaveIsRetried(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := crashfs.New()
		db := openDirectory(t, disk)
		defer db.Close()
		put(t, createBucket(t, db, kv.Config{}), "a")
		nc, js := connect(t, db)
		require.Len(t, fetch(t, configure(t, js, jetstream.ConsumerConfig{AckPolicy: jetstream.AckNonePolicy}), 1), 1)
		disk.Fail(disk.Calls()+1, syscall.EMFILE)
		time.Sleep(time.Minute)
		require.Empty(t, fetch(t, restart(t, db, nc), 1))
	})
}
