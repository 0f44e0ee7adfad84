package natskv_test

import (
	"bytes"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/natskv"
	"github.com/revkv/kv/natskv/natskvtest"
)

func TestEnsureBucketWarnsOfIgnoredSettings(t *testing.T) {
	for name, open := range map[string]func(*testing.T, *slog.Logger) (*kv.DB, error){
		"directory": func(t *testing.T, log *slog.Logger) (*kv.DB, error) { return kv.Open(t.TempDir(), kv.Logger(log)) },
		"cluster": func(t *testing.T, log *slog.Logger) (*kv.DB, error) {
			return natskv.OpenCluster(t.Context(), natskvtest.JetStream(t), natskv.LogCluster(log))
		},
	} {
		t.Run(name, func(t *testing.T) {
			var out strings.Builder
			db := opened(open(t, slog.New(slog.NewTextHandler(&out, &slog.HandlerOptions{Level: slog.LevelWarn}))))
			defer db.Close()
			stored := kv.Config{Bucket: "b", History: 5, MaxValueSize: 100, Metadata: map[string]string{"team": "shop"}}
			for _, cfg := range []kv.Config{stored, stored, {Bucket: "b"}, {Bucket: "b", MaxBytes: -2}} {
				opened(db.EnsureBucket(t.Context(), cfg))
				require.Empty(t, out.String())
			}

			b := opened(db.EnsureBucket(t.Context(), kv.Config{Bucket: "b", History: 1, TTL: time.Hour}))
			require.EqualValues(t, 5, b.Config().History)
			require.Equal(t, 1, strings.Count(out.String(), "level=WARN"))
			require.Contains(t, out.String(), `bucket=b difference="History is 5, not 1; TTL is 0s, not 1h0m0s"`)
		})
	}
}

func TestClusterCacheFollowsCompression(t *testing.T) {
	value := bytes.Repeat([]byte("text"), 1000)
	for _, on := range []bool{true, false} {
		ctx, dir := t.Context(), t.TempDir()
		db := opened(natskv.OpenCluster(ctx, natskvtest.JetStream(t), natskv.ClusterCache(dir)))
		opened(db.CreateBucket(ctx, kv.Config{Bucket: "b", Compression: !on}))
		b := opened(db.UpdateBucket(ctx, kv.Config{Bucket: "b", Compression: on}))
		opened(b.Put(ctx, "k", value))
		require.NoError(t, db.Close())

		isPlain := false
		require.NoError(t, filepath.WalkDir(dir, func(name string, _ os.DirEntry, err error) error {
			if filepath.Ext(name) == ".seg" && bytes.Contains(opened(os.ReadFile(name)), value) {
				isPlain = true
			}
			return err
		}))
		require.Equal(t, !on, isPlain, fmt.Sprint("Compression: ", on))
	}
}
