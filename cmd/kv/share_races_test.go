package main

import (
	"bufio"
	"bytes"
	"io"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/cmd/kv/internal/backend"
	"github.com/revkv/kv/cmd/kv/internal/cli"
	"github.com/revkv/kv/cmd/kv/internal/clitest"
	"github.com/revkv/kv/cmd/kv/internal/ui"
)

// recreate replaces the bucket with one of the same name.
func recreate(t *testing.T, s *clitest.Service, values ...string) {
	cfg := s.Bucket.Config()
	assert.NoError(t, s.DB.DeleteBucket(t.Context(), cfg.Bucket))
	var err error
	s.Bucket, err = s.DB.CreateBucket(t.Context(), cfg)
	assert.NoError(t, err)
	s.PutAll(t, values...)
}

// yesAfter confirms a question after it has called the function.
type yesAfter func()

func (f yesAfter) Read(p []byte) (int, error) {
	f()
	return copy(p, "y\n"), nil
}

// The successor repeats the revisions, so the conditions of a plan hold there too.
func TestConfirmedPlanSparesSuccessor(t *testing.T) {
	t.Parallel()
	for _, line := range []string{"revert B --at 1", "revert B --from BACKUP", "revert B a 1", "del B >", "purge B a"} {
		t.Run(line, func(t *testing.T) {
			s := clitest.StartService(t, kv.SyncNever())
			s.PutAll(t, "good")
			backup := filepath.Join(t.TempDir(), "backup.tar")
			clitest.Done(t, s.Dir, "", "backup", backup)
			s.PutAll(t, "bad")

			args := []string{"--dir", s.Dir}
			for word := range strings.FieldsSeq(line) {
				args = append(args, strings.ReplaceAll(word, "BACKUP", backup))
			}
			var said bytes.Buffer
			answer := yesAfter(func() { recreate(t, s, "first", "second") })
			screen := &ui.Screen{In: answer, InTerminal: true, Out: bufio.NewWriter(io.Discard), Err: &said}
			assert.Equal(t, cli.StatusNotFound, clitest.Run(t.Context(), args, screen))
			assert.Contains(t, said.String(), "created again")
			assert.Equal(t, []string{"first", "second"}, s.Values(t))
		})
	}
}

func TestSharedHandleSparesSuccessor(t *testing.T) {
	t.Parallel()
	s := clitest.StartService(t, kv.SyncNever())
	s.PutAll(t, "good", "bad")
	ctx := t.Context()
	err := backend.Opening{Dir: s.Dir}.Write(ctx, func(p backend.Files) error {
		b, err := p.Bucket(ctx, "B")
		require.NoError(t, err)
		changes, err := s.Bucket.ChangesSince(ctx, ">", 1)
		require.NoError(t, err)
		recreate(t, s, "first", "second")

		_, err = b.RevertChanges(ctx, changes, &backend.Stamp{})
		assert.ErrorIs(t, err, kv.ErrBucketDeleted)
		_, err = b.Write(ctx, backend.Write{Method: backend.Put, Key: "a"})
		assert.ErrorIs(t, err, kv.ErrBucketDeleted)
		_, err = b.WriteAll(ctx, []backend.Write{{Method: backend.Delete, Key: "a"}})
		assert.ErrorIs(t, err, kv.ErrBucketDeleted)
		assert.ErrorIs(t, b.PurgeDeletes(ctx, 0), kv.ErrBucketDeleted)
		return nil
	})
	require.NoError(t, err)
	require.Equal(t, []string{"first", "second"}, s.Values(t))
}
