package docs_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/store/filestore/vfs/crashfs"
	"github.com/revkv/kv/typed"
)

// The queue of the guide loses no job when the power fails. A job whose worker does not finish goes to another one, but only
// three times, and finished jobs leave nothing behind.
func TestQueueSurvivesACrash(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, disk := t.Context(), crashfs.New()
		open := func() (*kv.DB, queue) {
			db, err := kv.Open("data", kv.FileSystem(disk))
			require.NoError(t, err)
			b, err := db.EnsureBucket(ctx, kv.Config{Bucket: "jobs"})
			require.NoError(t, err)
			return db, queue{typed.New[job](b)}
		}
		_, q := open()
		for _, key := range []string{"job.1", "job.2"} {
			_, err := q.Create(ctx, key, job{Task: key})
			require.NoError(t, err)
		}
		take := func(key string, tries int) typed.Entry[job] {
			t.Helper()
			j, err := q.take(ctx)
			require.NoError(t, err)
			require.Equal(t, key, j.Key)
			require.Equal(t, tries, j.Value.Tries)
			return j
		}
		take("job.1", 1)
		disk = disk.Strict() // a power cut
		db, q := open()
		second := take("job.2", 1)
		_, err := q.take(ctx)
		require.ErrorIs(t, err, errIdle)
		require.NoError(t, q.done(ctx, second))

		time.Sleep(time.Minute)
		late := take("job.1", 2)
		time.Sleep(time.Minute)
		take("job.1", 3)
		require.ErrorIs(t, q.done(ctx, late), kv.ErrRevisionMismatch)
		time.Sleep(time.Minute)
		_, err = q.take(ctx)
		require.ErrorIs(t, err, errIdle)
		time.Sleep(time.Minute)
		var left []string
		for key, err := range q.Keys(ctx, ">") {
			require.NoError(t, err)
			left = append(left, key)
		}
		require.Equal(t, []string{"failed.job.1"}, left)
		require.NoError(t, db.Close())
	})
}
