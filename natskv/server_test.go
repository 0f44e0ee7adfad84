package natskv_test

import (
	"runtime"
	"strings"
	"testing"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/natskv"
)

func TestInvalidCredentials(t *testing.T) {
	s := natskv.NewServer(kv.New())
	defer s.Close()
	longest := strings.Repeat("x", 1024)
	require.NoError(t, s.RequireAuth(natskv.Credentials{Token: longest}))
	for c, want := range map[natskv.Credentials]string{
		{}:                                 "are empty",
		{Token: "s3cret", User: "app"}:     "both",
		{Token: "s3cret", Password: "x"}:   "both",
		{User: "app"}:                      "no password",
		{Password: "s3cret"}:               "no user",
		{Token: "s3cret\xff"}:              "UTF-8",
		{Token: "s3cret" + longest}:        "1024 bytes",
		{Token: strings.Repeat("<", 1000)}: "in JSON",
	} {
		err := s.RequireAuth(c)
		require.ErrorIs(t, err, kv.ErrInvalidOption)
		require.ErrorContains(t, err, want)
		require.NotContains(t, err.Error(), "s3cret")
	}

	_, err := s.Connect()
	require.ErrorIs(t, err, nats.ErrAuthorization, "the earlier credentials still apply")
	nc, err := s.Connect(nats.Token(longest))
	require.NoError(t, err)
	nc.Close()
}

func TestAcceptReplicas(t *testing.T) {
	for name, open := range map[string]func(*kv.DB) jetstream.KeyValueManager{
		"New": natskv.New,
		"Connect": func(db *kv.DB) jetstream.KeyValueManager {
			_, js := connect(t, db)
			return js
		},
	} {
		t.Run(name, func(t *testing.T) {
			ctx, db := t.Context(), kv.New()
			natskv.AcceptReplicas(kv.New()) // concerns another database
			cfg := jetstream.KeyValueConfig{Bucket: "B", Replicas: 3}
			_, err := open(db).CreateKeyValue(ctx, cfg)
			require.ErrorContains(t, err, "replicas > 1 not supported in non-clustered mode")

			natskv.AcceptReplicas(db)
			runtime.GC()
			m := open(db)
			for _, replicas := range []int{3, 3, 5, 1, 2} {
				cfg.Replicas = replicas
				b, err := m.CreateOrUpdateKeyValue(ctx, cfg)
				require.NoError(t, err)
				status, err := b.Status(ctx)
				require.NoError(t, err)
				require.Equal(t, replicas, status.Config().Replicas)
				require.NotContains(t, status.Metadata(), "natskv.replicas")
			}
			_, err = m.CreateKeyValue(ctx, cfg)
			require.NoError(t, err)
			cfg.Replicas = 3
			_, err = m.CreateKeyValue(ctx, cfg)
			require.ErrorIs(t, err, jetstream.ErrBucketExists)
			cfg.Replicas = 6
			_, err = m.UpdateKeyValue(ctx, cfg)
			require.ErrorContains(t, err, "maximum replicas is 5")
		})
	}
}

// The backup of a replicated bucket becomes a bucket with one replica.
func TestImportDropsReplicas(t *testing.T) {
	ctx, db, dir := t.Context(), kv.New(), t.TempDir()
	natskv.AcceptReplicas(db)
	newBucket(t, db, jetstream.KeyValueConfig{Bucket: "B", Replicas: 3})
	b, err := db.Bucket(ctx, "B")
	require.NoError(t, err)
	require.NoError(t, natskv.WriteBackup(ctx, b, dir))
	other := kv.New()
	_, err = natskv.ImportBackup(ctx, other, "", dir)
	require.NoError(t, err)
	_, err = natskv.New(other).CreateKeyValue(ctx, jetstream.KeyValueConfig{Bucket: "B"})
	require.NoError(t, err)
}

func TestOtherStreamsNameTheAlternative(t *testing.T) {
	_, js := connect(t, kv.New())
	_, err := js.CreateOrUpdateStream(t.Context(), jetstream.StreamConfig{Name: "ORDERS"})
	require.ErrorContains(t, err, "for ordinary streams use a nats-server")
	_, err = js.CreateOrUpdateObjectStore(t.Context(), jetstream.ObjectStoreConfig{Bucket: "O"})
	require.ErrorContains(t, err, "for object stores use a nats-server")
}
