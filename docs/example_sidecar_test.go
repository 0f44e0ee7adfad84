package docs_test

import (
	"context"
	"maps"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/store/filestore/vfs"
)

// An index is the sidecar's own storage, such as a search engine or an SQL table.
type index struct {
	documents map[string]string
	position  string
	writes    int
}

func (x *index) set(e kv.Entry) error {
	x.documents[e.Key] = string(e.Value)
	x.writes++
	return nil
}

func (x *index) remove(key string) error {
	delete(x.documents, key)
	return nil
}

func (x *index) savePosition(position string) error {
	x.position = position
	return nil
}

func runSidecar(ctx context.Context, dir string, x *index, opts ...kv.OpenOption) error {
	db, err := kv.OpenReadOnly(dir, append(opts, kv.Live())...)
	if err != nil {
		return err
	}
	defer db.Close()
	b, err := db.Bucket(ctx, "articles")
	if err != nil {
		return err
	}
	c := b.Copy(">", x.set, x.remove)
	c.Resume(x.position, maps.Keys(x.documents))
	c.OnCheckpoint(x.savePosition)
	return c.Keep(ctx)
}

// After a restart, the sidecar gets only the changes that it has missed.
func TestSidecarResumes(t *testing.T) {
	dir := t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		ctx := t.Context()
		db, err := kv.Open(dir)
		require.NoError(t, err)
		defer db.Close()
		b, err := db.CreateBucket(ctx, kv.Config{Bucket: "articles"})
		require.NoError(t, err)
		b.Position(1) // stores an identifier that readers need to resume

		x := &index{documents: map[string]string{}}
		runWhile := func(write func()) {
			running, stop := context.WithTimeout(ctx, time.Second)
			defer stop()
			done := make(chan error, 1)
			withoutNotifications := kv.FileSystem(struct{ vfs.OS }{}) // they would keep the bubble busy
			go func() { done <- runSidecar(running, dir, x, withoutNotifications) }()
			synctest.Wait()
			write()
			require.ErrorIs(t, <-done, context.DeadlineExceeded)
		}
		examplePut(ctx, b, "a", "1", "b", "1")
		runWhile(func() { examplePut(ctx, b, "c", "1") })
		require.Equal(t, 3, x.writes)

		_, err = b.Delete(ctx, "a")
		require.NoError(t, err)
		runWhile(func() { examplePut(ctx, b, "b", "2") })
		require.Equal(t, map[string]string{"b": "2", "c": "1"}, x.documents)
		require.Equal(t, 4, x.writes)
	})
}
