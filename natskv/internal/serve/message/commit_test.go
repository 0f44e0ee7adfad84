package message_test

import (
	"fmt"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/kvtest"
	"github.com/revkv/kv/natskv/internal/serve/message"
	"github.com/revkv/kv/natskv/internal/testutil"
)

// A batch is written whole or not at all, and a dry run has its error and writes nothing.
func TestWriteAll(t *testing.T) {
	const (
		expects = "|Nats-Expected-Last-Subject-Sequence: "
		ofA     = "|Nats-Expected-Last-Subject-Sequence-Subject: $KV.B.a"
		last    = "|Nats-Expected-Last-Sequence: "
		before  = "a1 a2 b3"
	)
	for batch, want := range map[string]string{
		"c; c":                       "a1 a2 b3 c4 c5",
		"c" + last + "3; d":          "a1 a2 b3 c4 d5",
		"c; d" + expects + "2" + ofA: "a1 a2 b3 c4 d5",
		"a|Nats-Rollup: sub; a":      "b3 a4 a5",
		"c|Nats-Rollup: all; d":      "c4 d5",

		"c" + last + "2; d":          before,
		"c; d" + last + "4":          before,
		"c; a" + expects + "1":       before,
		"c; d" + expects + "1" + ofA: before,
		"a; d" + expects + "2" + ofA: before,
		"a; a|Nats-Rollup: sub":      before,
		"c; d|Nats-Rollup: other":    before,
	} {
		db := kv.New()
		client := testutil.NewBucket(t, db, jetstream.KeyValueConfig{History: 5})
		testutil.Play(t, client, "a a b")
		b, err := db.Bucket(t.Context(), "B")
		require.NoError(t, err)
		var messages []*message.Message
		for text := range strings.SplitSeq(batch, "; ") {
			messages = append(messages, parsed(text))
		}

		dryErr := message.DryRun(t.Context(), b, messages...)
		require.Equal(t, before, testutil.History(t, client, ">"), batch)
		_, err = message.WriteAll(t.Context(), b, messages...)
		assert.Equal(t, want, testutil.History(t, client, ">"), batch)
		assert.Equal(t, want == before, err != nil, batch)
		assert.Equal(t, err, dryErr, batch)
	}
}

// Only a message that concerns more than its key takes the slower path.
func TestNeedsTransaction(t *testing.T) {
	cfg := kvtest.NewBucket(t, kv.Config{History: 2}).Config()
	for text, want := range map[string]bool{
		"k": false,
		"k|Nats-Expected-Last-Subject-Sequence: 1": false,
		"k|KV-Operation: PURGE|Nats-Rollup: sub":   false,
		"k|KV-Operation: PURGE|Nats-Rollup: other": true,
		"k|Nats-Rollup: sub":                       true,
		"k|Nats-Expected-Last-Sequence: 1":         true,
		"k|Nats-Expected-Last-Msg-Id: 1":           true,
	} {
		assert.Equal(t, want, parsed(text).NeedsTransaction(&cfg), text)
	}
}

// Of the clients that append to the same keys with a condition, one succeeds for each state, also while others write to the bucket.
func TestConditionsOfConcurrentClients(t *testing.T) {
	for _, d := range testutil.Databases {
		t.Run(d.Name, func(t *testing.T) {
			db := d.Open(t)
			defer db.Close()
			b, err := db.CreateBucket(t.Context(), kv.Config{Bucket: "B"})
			require.NoError(t, err)
			var clients, others sync.WaitGroup
			var done atomic.Bool
			others.Go(func() {
				for !done.Load() {
					_, err := b.Put(t.Context(), "other", nil)
					assert.NoError(t, err)
					runtime.Gosched()
				}
			})
			for client := range 3 {
				_, js := testutil.Connect(t, db)
				clients.Go(func() {
					for n, last := 0, uint64(0); n < 20; {
						ack, err := js.Publish(t.Context(), fmt.Sprintf("$KV.B.log.%d.%d", client, n), fmt.Append(nil, last),
							jetstream.WithExpectLastSequenceForSubject(last, "$KV.B.log.>"))
						if err == nil {
							n, last = n+1, ack.Sequence
							continue
						}
						_, newest, _ := strings.Cut(err.Error(), "wrong last sequence: ")
						if _, failed := fmt.Sscan(newest, &last); !assert.NoError(t, failed, err) {
							return
						}
					}
				})
			}
			clients.Wait()
			done.Store(true)
			others.Wait()
			history, err := testutil.NewBucket(t, db, jetstream.KeyValueConfig{}).History(t.Context(), "log.>")
			require.NoError(t, err)
			require.Len(t, history, 60)
			for i, e := range history[1:] {
				require.Equal(t, fmt.Sprint(history[i].Revision()), string(e.Value()))
			}
		})
	}
}
