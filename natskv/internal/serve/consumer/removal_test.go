package consumer_test

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/natskv/internal/serve/consumer"
)

func createBucket(t *testing.T, db *kv.DB, cfg kv.Config) *kv.Bucket {
	t.Helper()
	cfg.Bucket = "B"
	b, err := db.CreateOrUpdateBucket(t.Context(), cfg)
	require.NoError(t, err)
	return b
}

func configure(t *testing.T, js jetstream.JetStream, cfg jetstream.ConsumerConfig) jetstream.Consumer {
	t.Helper()
	cfg.Durable = "D"
	c, err := js.CreateOrUpdateConsumer(t.Context(), "KV_B", cfg)
	require.NoError(t, err)
	return c
}

func put(t *testing.T, b *kv.Bucket, keys ...string) {
	t.Helper()
	for _, key := range keys {
		_, err := b.PutString(t.Context(), key, "value")
		require.NoError(t, err)
	}
}

// fetch returns the subjects of up to n entries, without waiting or acknowledging.
func fetch(t *testing.T, c jetstream.Consumer, n int) (subjects []string) {
	t.Helper()
	batch, err := c.FetchNoWait(n)
	require.NoError(t, err)
	for m := range batch.Messages() {
		subjects = append(subjects, m.Subject())
	}
	return subjects
}

// However an entry leaves the bucket, it leaves the saved state of its consumer too, without a
// request from a client. That holds for unacknowledged entries and for those beyond MaxDeliver.
func TestRemovedEntriesLeaveTheState(t *testing.T) {
	for name, remove := range map[string]func(*testing.T, *kv.Bucket){
		"overwrite": func(t *testing.T, b *kv.Bucket) { put(t, b, "job", "job") },
		"purge": func(t *testing.T, b *kv.Bucket) {
			_, err := b.Purge(t.Context(), "job")
			require.NoError(t, err)
		},
		"erase": func(t *testing.T, b *kv.Bucket) {
			_, err := b.Erase(t.Context(), "job", 1)
			require.NoError(t, err)
		},
		"bucket TTL": func(*testing.T, *kv.Bucket) { time.Sleep(time.Hour) },
		"TTL of a newer revision": func(t *testing.T, b *kv.Bucket) {
			_, err := b.PutString(t.Context(), "job", "value", kv.KeyTTL(time.Minute))
			require.NoError(t, err)
			time.Sleep(time.Minute)
		},
	} {
		for _, variant := range []string{"unacknowledged", "exceeded", "outside a new filter", "after a restart"} {
			t.Run(name+"/"+variant, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					db := kv.New()
					b := createBucket(t, db, kv.Config{History: 2, TTL: time.Hour})
					nc, js := connect(t, db)
					cfg := jetstream.ConsumerConfig{AckWait: 24 * time.Hour, MaxDeliver: 1}
					if variant == "exceeded" {
						cfg.AckWait = time.Second
					}
					put(t, b, "job")
					require.Len(t, fetch(t, configure(t, js, cfg), 1), 1)
					switch variant {
					case "outside a new filter":
						cfg.FilterSubject = "$KV.B.other"
						configure(t, js, cfg)
					case "after a restart":
						nc.Close()
						synctest.Wait()
						connect(t, db)
					}
					const delivery = `"unacked":|"exceeded":`
					require.Regexp(t, delivery, savedState(t, b))
					remove(t, b)
					require.NotRegexp(t, delivery, savedState(t, b))
				})
			})
		}
	}
}

func savedState(t *testing.T, b *kv.Bucket) string {
	t.Helper()
	time.Sleep(3 * time.Second)
	state, err := b.Attachment(t.Context(), consumer.AttachmentName)
	require.NoError(t, err)
	return string(state)
}

// A smaller history removes an entry without a write. A client that waits for its slot continues.
func TestSilentRemovalFreesSlot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db := kv.New()
		put(t, createBucket(t, db, kv.Config{History: 2}), "job", "job")
		_, js := connect(t, db)
		c := configure(t, js, jetstream.ConsumerConfig{AckWait: time.Hour, MaxAckPending: 1})
		require.Len(t, fetch(t, c, 1), 1)
		batch, err := c.Fetch(1, jetstream.FetchMaxWait(5*time.Second))
		require.NoError(t, err)
		synctest.Wait()
		createBucket(t, db, kv.Config{History: 1})
		require.NotNil(t, <-batch.Messages())
	})
}

// The writes of one batch can outnumber what the consumer examines in one step.
func TestManyRemovalsAtOnce(t *testing.T) {
	const jobs = 2000
	synctest.Test(t, func(t *testing.T) {
		db := kv.New()
		b := createBucket(t, db, kv.Config{})
		writeAll := func() {
			_, err := b.Transact(t.Context(), func(tx *kv.Tx) error {
				for i := range jobs {
					require.NoError(t, tx.Put(fmt.Sprint("job", i), nil))
				}
				return nil
			})
			require.NoError(t, err)
		}
		writeAll()
		nc, js := connect(t, db)
		advisories, err := nc.SubscribeSync("$JS.EVENT.ADVISORY.CONSUMER.MSG_TERMINATED.>")
		require.NoError(t, err)
		require.Len(t, fetch(t, configure(t, js, jetstream.ConsumerConfig{MaxAckPending: jobs}), jobs), jobs)
		writeAll()
		synctest.Wait()
		n, _, err := advisories.Pending()
		require.NoError(t, err)
		require.Equal(t, jobs, n)
	})
}
