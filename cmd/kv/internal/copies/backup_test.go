package copies_test

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/cmd/kv/internal/copies"
	"github.com/revkv/kv/cmd/kv/internal/input"
	"github.com/revkv/kv/cmd/kv/internal/task"
	"github.com/revkv/kv/cmd/kv/internal/ui"
)

func TestArchiveModifiedDuringAReadIsReported(t *testing.T) {
	t.Parallel()
	db, err := kv.Open(t.TempDir())
	require.NoError(t, err)
	defer db.Close()
	var archive bytes.Buffer
	require.NoError(t, db.Backup(t.Context(), &archive))
	size := int64(archive.Len())
	written := time.Date(2026, time.January, 1, 0, 0, 0, 0, time.UTC)

	for name, after := range map[string]struct {
		size     int64
		modified time.Time
		want     error
	}{
		"unchanged":    {size, written, nil},
		"another size": {size + 1, written, input.ErrFileChanged},
		"another time": {size, written.Add(time.Minute), input.ErrFileChanged},
	} {
		path := filepath.Join(t.TempDir(), "monday.tar")
		require.NoError(t, os.WriteFile(path, archive.Bytes(), 0o600))
		require.NoError(t, os.Chtimes(path, written, written))

		run := &task.Task{Ctx: t.Context(), UI: ui.New(os.Stdin, os.Stdout, os.Stderr)}
		err := copies.NewReader(run, nil).ReadBackup(path, "", func(*kv.DB) error {
			require.NoError(t, os.Truncate(path, after.size))
			return os.Chtimes(path, written, after.modified)
		})
		require.ErrorIs(t, run.End(err), after.want, name)
	}
}
