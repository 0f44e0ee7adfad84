package natskv_test

import (
	"encoding/json"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/natskv"
)

func TestBackupKeepsSettingsOfStream(t *testing.T) {
	ctx := t.Context()
	stream := natskv.StreamOfConfig(kv.Config{Bucket: "B", History: 1, MaxBytes: -1, MaxValueSize: -1})
	stream.AllowAtomicPublish = true
	stream.AllowMsgTTL = true
	stream.Metadata["_nats.req.level"] = "2"
	cfg, err := natskv.ConfigOfStream(stream)
	require.NoError(t, err)
	db := kv.New()
	defer db.Close()
	b, err := db.CreateBucket(ctx, cfg)
	require.NoError(t, err)
	_, err = b.PutString(ctx, "lease", "held", kv.KeyTTL(time.Hour))
	require.NoError(t, err)

	dir := filepath.Join(t.TempDir(), "backup")
	require.NoError(t, natskv.WriteBackup(ctx, b, dir))
	data, err := os.ReadFile(filepath.Join(dir, "backup.json"))
	require.NoError(t, err)
	var backup struct{ Config jetstream.StreamConfig }
	require.NoError(t, json.Unmarshal(data, &backup))
	require.Equal(t, stream, backup.Config)
	require.Equal(t, stream, natskv.StreamOfConfig(imported(t, dir).Config()))
}

// A program creates its bucket at each start, also in a directory that holds a copy from a cluster.
func TestReplicasLeaveNoMetadata(t *testing.T) {
	stream := natskv.StreamOfConfig(kv.Config{Bucket: "B", History: 1})
	stream.Replicas = 3
	cfg, err := natskv.ConfigOfStream(stream)
	require.NoError(t, err)
	require.Empty(t, cfg.Metadata)
}

func TestConfigOfOtherStream(t *testing.T) {
	_, err := natskv.ConfigOfStream(jetstream.StreamConfig{Name: "ORDERS"})
	_, unsupported := errors.AsType[*natskv.UnsupportedError](err)
	require.True(t, unsupported, err)
}

func TestBackupIsPrivate(t *testing.T) {
	if runtime.GOOS == "windows" {
		t.Skip("files have no modes")
	}
	dir := filepath.Join(t.TempDir(), "new", "backup")
	require.NoError(t, natskv.WriteBackup(t.Context(), imported(t, filepath.Join(backups, "server-2.12")), dir))
	for name, mode := range map[string]fs.FileMode{".": 0o700, "backup.json": 0o600, "stream.arc.s2": 0o600} {
		info, err := os.Stat(filepath.Join(dir, name))
		require.NoError(t, err)
		require.Equal(t, mode, info.Mode().Perm(), name)
	}
}
