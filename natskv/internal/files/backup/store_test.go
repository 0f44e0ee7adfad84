package backup

import (
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/internal/seam"
)

func TestErrorForAStoreNamesItsStreams(t *testing.T) {
	root := filepath.Join(t.TempDir(), "store[1]") // a path is no pattern
	addStream := func(account, name string) string {
		dir := filepath.Join(root, "jetstream", account, "streams", name)
		require.NoError(t, os.MkdirAll(filepath.Join(dir, "msgs"), 0o700))
		return dir
	}
	failure := func(name, dir string) string {
		_, err := ImportDir(t.Context(), kv.New(), name, dir, seam.ImportOptions{})
		require.ErrorIs(t, err, fs.ErrNotExist)
		return err.Error()
	}
	config, orders := addStream("$G", "KV_config"), addStream("$G", "KV_orders")
	addStream("$G", "EVENTS")

	for dir := filepath.Dir(orders); dir != filepath.Dir(root); dir = filepath.Dir(dir) {
		assert.Contains(t, failure("", dir), "one stream: "+config+", "+orders)
		assert.Contains(t, failure("renamed", dir), "one stream: "+config+", "+orders)
		assert.Contains(t, failure("orders", dir), "one stream: "+orders)
		assert.NotContains(t, failure("", dir), "EVENTS")
	}
	other := addStream("ACME", "KV_orders")
	assert.Contains(t, failure("orders", root), orders+", "+other)
	for i := range maxSuggested {
		addStream("ACME", fmt.Sprint("KV_", i))
	}
	assert.Contains(t, failure("", root), ", and 3 more")

	accountBackup := t.TempDir()
	require.NoError(t, WriteDir(t.Context(), newBucket(t), filepath.Join(accountBackup, "KV_B")))
	for _, dir := range []string{accountBackup, t.TempDir(), filepath.Join(root, "missing")} {
		assert.NotContains(t, failure("", dir), "store of a server")
	}
}
