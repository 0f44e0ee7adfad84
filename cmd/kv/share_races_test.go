package main

import (
	"bufio"
	"bytes"
	"context"
	"io"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/cmd/kv/internal/backend"
	"github.com/revkv/kv/cmd/kv/internal/ui"
)

// putAll writes values to the key "a", one after the other.
func (s *service) putAll(t *testing.T, values ...string) {
	for _, value := range values {
		_, err := s.bucket.PutString(t.Context(), "a", value)
		assert.NoError(t, err)
	}
}

// recreate replaces the bucket with one of the same name.
func (s *service) recreate(t *testing.T, values ...string) {
	cfg := s.bucket.Config()
	assert.NoError(t, s.db.DeleteBucket(t.Context(), cfg.Bucket))
	var err error
	s.bucket, err = s.db.CreateBucket(t.Context(), cfg)
	assert.NoError(t, err)
	s.putAll(t, values...)
}

func (s *service) values(t *testing.T) (values []string) {
	history, err := s.bucket.History(t.Context(), "a")
	require.NoError(t, err)
	for _, e := range history {
		values = append(values, string(e.Value))
	}
	return values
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
			s := startService(t, kv.SyncNever())
			s.putAll(t, "good")
			backup := filepath.Join(t.TempDir(), "backup.tar")
			done(t, s.dir, "", "backup", backup)
			s.putAll(t, "bad")

			args := []string{"--dir", s.dir}
			for word := range strings.FieldsSeq(line) {
				args = append(args, strings.ReplaceAll(word, "BACKUP", backup))
			}
			var said bytes.Buffer
			answer := yesAfter(func() { s.recreate(t, "first", "second") })
			screen := &ui.Screen{In: answer, InTerminal: true, Out: bufio.NewWriter(io.Discard), Err: &said}
			assert.Equal(t, statusNotFound, run(t.Context(), args, screen))
			assert.Contains(t, said.String(), "created again")
			assert.Equal(t, []string{"first", "second"}, s.values(t))
		})
	}
}

func TestSharedHandleSparesSuccessor(t *testing.T) {
	t.Parallel()
	s := startService(t, kv.SyncNever())
	s.putAll(t, "good", "bad")
	ctx := t.Context()
	err := backend.Opening{Dir: s.dir}.Write(ctx, func(p backend.Files) error {
		b, err := p.Bucket(ctx, "B")
		require.NoError(t, err)
		changes, err := s.bucket.ChangesSince(ctx, ">", 1)
		require.NoError(t, err)
		s.recreate(t, "first", "second")

		_, err = b.RevertChanges(ctx, changes)
		assert.ErrorIs(t, err, kv.ErrBucketDeleted)
		_, err = b.Write(ctx, backend.Write{Method: backend.Put, Key: "a"})
		assert.ErrorIs(t, err, kv.ErrBucketDeleted)
		_, err = b.WriteAll(ctx, []backend.Write{{Method: backend.Delete, Key: "a"}})
		assert.ErrorIs(t, err, kv.ErrBucketDeleted)
		assert.ErrorIs(t, b.PurgeDeletes(ctx, 0), kv.ErrBucketDeleted)
		return nil
	})
	require.NoError(t, err)
	require.Equal(t, []string{"first", "second"}, s.values(t))
}

// An interleaving is a context that calls a function when it is checked for the nth time.
type interleaving struct {
	context.Context
	left atomic.Int64
	f    func()
}

func (c *interleaving) Err() error {
	if c.left.Add(-1) == 0 {
		c.f()
	}
	return c.Context.Err()
}

// Wherever the service's write falls, an undo takes back one change or none.
func TestUndoBesideAWrite(t *testing.T) {
	t.Parallel()
	for n := range int64(6) {
		s := startService(t, kv.SyncNever())
		s.putAll(t, "1", "2")
		ctx := &interleaving{Context: t.Context(), f: func() { s.putAll(t, "3") }}
		ctx.left.Store(n + 1)
		a := newApp(ctx, nil, &ui.Screen{Out: bufio.NewWriter(io.Discard), Err: io.Discard})
		a.bucket = "B"
		err := backend.Opening{Dir: s.dir}.Write(t.Context(), func(p backend.Files) error {
			b, err := p.Bucket(t.Context(), "B")
			require.NoError(t, err)
			return a.undoKey(p, b, "a")
		})
		got := strings.Join(s.values(t), " ")
		if err != nil {
			require.ErrorIs(t, err, kv.ErrRevisionMismatch)
			require.Equal(t, "1 2 3", got)
			continue
		}
		require.Contains(t, []string{"1 2 3 2", "1 2 1 3", "1 2 1"}, got)
	}
}
