package server_test

import (
	"reflect"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/natskv"
)

// streamOf is a bucket as clients without KeyValueConfig create it.
func streamOf(bucket string) jetstream.StreamConfig {
	return jetstream.StreamConfig{
		Name: "KV_" + bucket, Subjects: []string{"$KV." + bucket + ".>"}, MaxMsgsPerSubject: 5, AllowRollup: true, DenyDelete: true,
	}
}

// A stream has the settings that a client asked for, also after a restart. What no bucket can have
// is an error with the name of the setting.
func TestStreamSettings(t *testing.T) {
	for name, change := range map[string]func(*jetstream.StreamConfig){
		"none":                          func(*jetstream.StreamConfig) {},
		"allow_direct":                  func(c *jetstream.StreamConfig) { c.AllowDirect = true },
		"allow_msg_ttl":                 func(c *jetstream.StreamConfig) { c.AllowMsgTTL = true },
		"discard":                       func(c *jetstream.StreamConfig) { c.Discard = jetstream.DiscardNew },
		"duplicate_window":              func(c *jetstream.StreamConfig) { c.Duplicates = time.Second },
		"deny_purge, no rollup":         func(c *jetstream.StreamConfig) { c.DenyPurge, c.AllowRollup = true, false },
		"no deny_delete":                func(c *jetstream.StreamConfig) { c.DenyDelete = false },
		"rejected: subjects":            func(c *jetstream.StreamConfig) { c.Subjects = nil },
		"rejected: max_msgs":            func(c *jetstream.StreamConfig) { c.MaxMsgs = 7 },
		"rejected: sealed":              func(c *jetstream.StreamConfig) { c.Sealed = true },
		"allow_atomic":                  func(c *jetstream.StreamConfig) { c.AllowAtomicPublish = true },
		"rejected: allow_batched":       func(c *jetstream.StreamConfig) { c.AllowBatchPublish = true },
		"max_bytes, discard old":        func(c *jetstream.StreamConfig) { c.MaxBytes = 1000 },
		"rejected: consumer_limits":     func(c *jetstream.StreamConfig) { c.ConsumerLimits.MaxAckPending = 1 },
		"rejected: allow_msg_schedules": func(c *jetstream.StreamConfig) { c.AllowMsgSchedules = true },
	} {
		t.Run(name, func(t *testing.T) {
			cfg := streamOf("B")
			change(&cfg)
			_, js := connect(t, kv.New())
			s, err := js.CreateStream(t.Context(), cfg)
			if name[:4] == "reje" {
				require.ErrorContains(t, err, name[len("rejected: "):min(len(name), len("rejected: ")+7)])
				return
			}
			require.NoError(t, err)
			got := s.CachedInfo().Config
			assert.Equal(t, cfg.AllowDirect, got.AllowDirect)
			assert.Equal(t, cfg.AllowMsgTTL, got.AllowMsgTTL)
			assert.Equal(t, cfg.AllowAtomicPublish, got.AllowAtomicPublish)
			assert.Equal(t, cfg.Discard, got.Discard)
			assert.Equal(t, cfg.DenyPurge, got.DenyPurge)
			assert.Equal(t, cfg.DenyDelete, got.DenyDelete)
			assert.Equal(t, cfg.AllowRollup, got.AllowRollup)
			if cfg.Duplicates > 0 {
				assert.Equal(t, cfg.Duplicates, got.Duplicates)
			}
			_, err = js.CreateStream(t.Context(), cfg)
			require.NoError(t, err, "it is the same stream")
		})
	}
}

// Entries can have a TTL in a bucket without limit markers, if a client asked for that. They expire
// without a marker.
func TestTTLWithoutMarkers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		nc, js := connect(t, kv.New())
		defer nc.Close()
		cfg := streamOf("B")
		cfg.AllowMsgTTL = true
		_, err := js.CreateStream(t.Context(), cfg)
		require.NoError(t, err)
		_, err = js.PublishMsg(t.Context(), &nats.Msg{Subject: "$KV.B.k", Header: nats.Header{"Nats-TTL": {"2"}}})
		require.NoError(t, err)
		b, err := js.KeyValue(t.Context(), "B")
		require.NoError(t, err)
		_, err = b.Get(t.Context(), "k")
		require.NoError(t, err)
		time.Sleep(2 * time.Second)
		require.Empty(t, history(t, b, "k"))
	})
}

// UpdateKeyValue keeps the fields of a bucket's configuration that the client does not have.
func TestUpdateKeepsFields(t *testing.T) {
	db := kv.New()
	cfg := kv.Config{
		Bucket: "B", Description: "D", History: 3, MaxValueSize: 100, MaxBytes: 1000, TTL: time.Hour, LimitMarkerTTL: time.Minute,
		Metadata: map[string]string{"a": "b"},
	}
	all := reflect.ValueOf(&cfg).Elem()
	for i := range all.NumField() {
		if f := all.Field(i); f.IsZero() { // a field that this test does not know
			switch f.Kind() {
			case reflect.Bool:
				f.SetBool(true)
			case reflect.Int, reflect.Int32, reflect.Int64:
				f.SetInt(int64(time.Hour))
			default:
				t.Fatalf("set %s in this test", all.Type().Field(i).Name)
			}
		}
	}
	cfg.Evict = false // the client requests the discard policy "new": see TestKeyValueConfigDoesNotEvict
	before, err := db.CreateBucket(t.Context(), cfg)
	require.NoError(t, err)
	require.Equal(t, cfg, before.Config())
	m := natskv.New(db)
	b, err := m.KeyValue(t.Context(), "B")
	require.NoError(t, err)
	_, err = m.UpdateKeyValue(t.Context(), configOf(t, b))
	require.NoError(t, err)
	require.Equal(t, cfg, before.Config())
	_, err = m.CreateKeyValue(t.Context(), configOf(t, b))
	require.NoError(t, err, "it is the same configuration")
}

// The settings of a stream have their effect.
func TestEffectsOfSettings(t *testing.T) {
	nc, js := connect(t, kv.New())
	cfg := streamOf("B")
	cfg.DenyDelete, cfg.AllowRollup, cfg.DenyPurge = false, false, true
	s, err := js.CreateStream(t.Context(), cfg)
	require.NoError(t, err)
	b, err := js.KeyValue(t.Context(), "B")
	require.NoError(t, err)
	play(t, b, "a a b")
	require.Equal(t, "a1 a2", history(t, b, "a"), "the client reads with another request")
	_, err = nc.Request("$JS.API.DIRECT.GET.KV_B.$KV.B.a", nil, time.Minute)
	require.ErrorIs(t, err, nats.ErrNoResponders)
	require.ErrorContains(t, b.Purge(t.Context(), "a"), "rollup not permitted")
	require.ErrorContains(t, s.Purge(t.Context()), "purge not permitted")
	require.ErrorContains(t, s.DeleteMsg(t.Context(), 2), "oldest revision")
	require.NoError(t, s.DeleteMsg(t.Context(), 1))
	require.Equal(t, "a2", history(t, b, "a"))
	require.ErrorContains(t, s.DeleteMsg(t.Context(), 1), "no message found")
}
