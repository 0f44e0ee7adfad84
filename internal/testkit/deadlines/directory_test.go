package deadlines_test

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"os"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/internal/testkit/deadlines"
)

// Follow, Repair, Restore and Verify open a real directory themselves, and share no lock with a
// database. Their obstacles are a quiet writer and the size of the directory.

// largeDirectory returns a closed directory that takes many reads, and its backup.
func largeDirectory(t *testing.T) (dir string, backup []byte) {
	dir = t.TempDir()
	db, err := kv.Open(dir, kv.SyncNever(), kv.SegmentSize(256<<10))
	require.NoError(t, err)
	b, err := db.CreateBucket(t.Context(), kv.Config{Bucket: "b"})
	require.NoError(t, err)
	for i := range 64 {
		require.NoError(t, errOf(b.Put(t.Context(), fmt.Sprint(i), make([]byte, 16<<10))))
	}
	var archive bytes.Buffer
	require.NoError(t, db.Backup(t.Context(), &archive))
	require.NoError(t, db.Close())
	return dir, archive.Bytes()
}

// A progressReader reports the share of its bytes that were read.
type progressReader struct {
	*bytes.Reader
	progress func(done, total int64)
}

func (r progressReader) Read(p []byte) (int, error) {
	defer func() { r.progress(r.Size()-int64(r.Len()), r.Size()) }()
	return r.Reader.Read(p)
}

// A tool whose context ends after a tenth of its work stops there, and leaves no files.
func TestToolsStopWithTheirContext(t *testing.T) {
	src, backup := largeDirectory(t)
	for name, run := range map[string]func(ctx ctx, dst string, progress func(done, total int64)) error{
		"Verify": func(ctx ctx, _ string, progress func(done, total int64)) error {
			return errOf(kv.Verify(ctx, src, progress))
		},
		"Repair": func(ctx ctx, dst string, progress func(done, total int64)) error {
			return errOf(kv.Repair(ctx, src, dst, progress))
		},
		"Restore": func(ctx ctx, dst string, progress func(done, total int64)) error {
			return kv.Restore(ctx, struct{ io.Reader }{progressReader{bytes.NewReader(backup), progress}}, dst)
		},
	} {
		t.Run(name, func(t *testing.T) {
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			dst := t.TempDir()
			reached := 0.0
			err := run(ctx, dst, func(done, total int64) {
				reached = float64(done) / float64(total)
				if reached >= 0.1 {
					cancel()
				}
			})
			require.ErrorIs(t, err, context.Canceled)
			require.Less(t, reached, 0.5)
			left, err := os.ReadDir(dst)
			require.NoError(t, err)
			require.Empty(t, left)
		})
	}
}

func TestFollowStopsWithItsContext(t *testing.T) {
	dir, _ := largeDirectory(t)
	writer, err := kv.Open(dir)
	require.NoError(t, err)
	defer writer.Close()

	t.Run("while it waits for a write", func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), deadlines.Timeout)
		defer cancel()
		require.ErrorIs(t, drain(kv.Follow(ctx, dir, "b", ">")), context.DeadlineExceeded)
	})
	t.Run("during the initial entries", func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		var errs []error
		for _, err := range kv.Follow(ctx, dir, "b", ">") {
			errs = append(errs, err)
			cancel()
		}
		require.Equal(t, []error{nil, context.Canceled}, errs)
	})
}
