package natskv_test

import (
	"testing"

	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/natskv"
)

func engineConfig(t *testing.T, db *kv.DB) kv.Config {
	t.Helper()
	b, err := db.Bucket(t.Context(), "B")
	require.NoError(t, err)
	return b.Config()
}

func streamConfig(t *testing.T, js jetstream.JetStream) jetstream.StreamConfig {
	t.Helper()
	s, err := js.Stream(t.Context(), "KV_B")
	require.NoError(t, err)
	return s.CachedInfo().Config
}

// forEachManager runs a test with the adapter and with a connection, each on a new database.
func forEachManager(t *testing.T, test func(t *testing.T, db *kv.DB, m jetstream.KeyValueManager)) {
	t.Run("New", func(t *testing.T) {
		db := kv.New()
		test(t, db, natskv.New(db))
	})
	t.Run("Connect", func(t *testing.T) {
		db := kv.New()
		_, js := connect(t, db)
		test(t, db, js)
	})
}

func TestCompressionIsTheEngines(t *testing.T) {
	forEachManager(t, func(t *testing.T, db *kv.DB, m jetstream.KeyValueManager) {
		for _, on := range []bool{true, false, true} {
			b, err := m.CreateOrUpdateKeyValue(t.Context(), jetstream.KeyValueConfig{Bucket: "B", Compression: on})
			require.NoError(t, err)
			require.Equal(t, on, configOf(t, b).Compression)
			require.Equal(t, on, engineConfig(t, db).Compression)
			require.Empty(t, engineConfig(t, db).Metadata)
		}
	})
}

// As on a server, the client's configuration stands for the discard policy "new".
func TestKeyValueConfigDoesNotEvict(t *testing.T) {
	forEachManager(t, func(t *testing.T, db *kv.DB, m jetstream.KeyValueManager) {
		_, err := db.CreateBucket(t.Context(), kv.Config{Bucket: "B", MaxBytes: 1000, Evict: true})
		require.NoError(t, err)
		cfg := jetstream.KeyValueConfig{Bucket: "B", MaxBytes: 1000}
		_, err = m.CreateKeyValue(t.Context(), cfg)
		require.ErrorIs(t, err, jetstream.ErrBucketExists)
		require.True(t, engineConfig(t, db).Evict)
		_, err = m.UpdateKeyValue(t.Context(), cfg)
		require.NoError(t, err)
		require.False(t, engineConfig(t, db).Evict)
	})
}

func TestStreamOfEvictingConfig(t *testing.T) {
	for _, maxBytes := range []int64{-1, 1000} {
		cfg := kv.Config{Bucket: "B", History: 1, MaxBytes: maxBytes, Evict: true, Compression: true, Metadata: map[string]string{}}
		stream := natskv.StreamOfConfig(cfg)
		require.Equal(t, jetstream.DiscardOld, stream.Discard)
		require.Equal(t, jetstream.S2Compression, stream.Compression)
		back, err := natskv.ConfigOfStream(stream)
		require.NoError(t, err)
		require.Equal(t, cfg, back)
	}
}

// Earlier releases recorded Compression in the metadata. It is reported, and takes effect only when
// a client requests it again.
func TestRecordedCompression(t *testing.T) {
	cfg := jetstream.KeyValueConfig{Bucket: "B", Compression: true}
	requests := map[string]func(jetstream.KeyValueManager) (jetstream.KeyValue, error){
		"create": func(m jetstream.KeyValueManager) (jetstream.KeyValue, error) {
			return m.CreateKeyValue(t.Context(), cfg)
		},
		"update": func(m jetstream.KeyValueManager) (jetstream.KeyValue, error) {
			return m.UpdateKeyValue(t.Context(), cfg)
		},
	}
	for name, request := range requests {
		t.Run(name, func(t *testing.T) {
			forEachManager(t, func(t *testing.T, db *kv.DB, m jetstream.KeyValueManager) {
				_, err := db.CreateBucket(t.Context(), kv.Config{Bucket: "B", Metadata: map[string]string{"natskv.compression": "s2"}})
				require.NoError(t, err)
				b, err := m.KeyValue(t.Context(), "B")
				require.NoError(t, err)
				require.True(t, configOf(t, b).Compression)
				for _, other := range []jetstream.KeyValueConfig{{Bucket: "B"}, {Bucket: "B", Compression: true, History: 2}} {
					_, err = m.CreateKeyValue(t.Context(), other)
					require.ErrorIs(t, err, jetstream.ErrBucketExists)
				}
				require.False(t, engineConfig(t, db).Compression)

				for range 2 {
					_, err = request(m)
					require.NoError(t, err)
					require.True(t, engineConfig(t, db).Compression)
					require.Empty(t, engineConfig(t, db).Metadata)
				}
			})
		})
	}
}

// Earlier releases recorded the discard policy "old" in the metadata, and did not evict.
func TestRecordedDiscardOld(t *testing.T) {
	db := kv.New()
	_, js := connect(t, db)
	recorded := map[string]string{"natskv.stream": `{"no_direct":true,"discard_old":true}`}
	_, err := db.CreateBucket(t.Context(), kv.Config{Bucket: "B", Metadata: recorded})
	require.NoError(t, err)
	stream := streamConfig(t, js)
	require.Equal(t, jetstream.DiscardOld, stream.Discard)
	require.False(t, engineConfig(t, db).Evict)

	_, err = js.CreateStream(t.Context(), stream)
	require.NoError(t, err)
	require.Equal(t, stream, streamConfig(t, js))
	require.True(t, engineConfig(t, db).Evict)
	require.Equal(t, map[string]string{"natskv.stream": `{"no_direct":true}`}, engineConfig(t, db).Metadata)
}

// A replica of an earlier release keeps the format of its files. A new replica compresses.
func TestReplicaOfCompressedBucket(t *testing.T) {
	ctx := t.Context()
	_, js := connect(t, kv.New())
	_, err := js.CreateKeyValue(ctx, jetstream.KeyValueConfig{Bucket: "B", Compression: true})
	require.NoError(t, err)
	db := kv.New()
	follow := func() {
		r, err := natskv.OpenReplica(ctx, db, js, "B")
		require.NoError(t, err)
		require.NoError(t, r.Refresh(ctx))
		require.NoError(t, r.Close())
	}
	follow()
	earlier := engineConfig(t, db)
	require.True(t, earlier.Compression)

	earlier.Compression = false
	earlier.Metadata = map[string]string{"natskv.compression": "s2"}
	writer, err := db.OpenReplica(ctx, "B")
	require.NoError(t, err)
	require.NoError(t, writer.Configure(earlier))
	require.NoError(t, writer.Close())
	follow()
	_, err = natskv.New(db).CreateKeyValue(ctx, jetstream.KeyValueConfig{Bucket: "B", Compression: true})
	require.NoError(t, err)
	require.Equal(t, earlier, engineConfig(t, db))
}

// A replica of an earlier release keeps the format of its files when it has to copy again.
func TestNewCopyKeepsRecordedCompression(t *testing.T) {
	ctx := t.Context()
	_, js := connect(t, kv.New())
	origin, err := js.CreateKeyValue(ctx, jetstream.KeyValueConfig{Bucket: "B", Compression: true})
	require.NoError(t, err)
	_, err = origin.PutString(ctx, "k", "v")
	require.NoError(t, err)
	db := kv.New()
	follow := func() {
		r, err := natskv.OpenReplica(ctx, db, js, "B")
		require.NoError(t, err)
		require.NoError(t, r.Refresh(ctx))
		require.NoError(t, r.Close())
	}
	follow()

	earlier := engineConfig(t, db)
	earlier.Compression = false
	earlier.Metadata = map[string]string{"natskv.compression": "s2"}
	writer, err := db.OpenReplica(ctx, "B")
	require.NoError(t, err)
	require.NoError(t, writer.Configure(earlier))
	require.NoError(t, writer.Close())

	// Recreating the stream is the simplest cause of a new copy.
	require.NoError(t, js.DeleteKeyValue(ctx, "B"))
	_, err = js.CreateKeyValue(ctx, jetstream.KeyValueConfig{Bucket: "B", Compression: true})
	require.NoError(t, err)
	follow()
	require.False(t, engineConfig(t, db).Compression)
}
