package manual

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/store/filestore/vfs/crashfs"
	"github.com/revkv/kv/typed"
)

// A queue holds jobs in key order, with keys such as job.0001.
type queue struct{ *typed.Bucket[job] }

type job struct {
	Task  string
	Tries int
}

var errIdle = errors.New("no job is waiting")

// take leases the oldest job that has no lease. If the worker crashes, the lease expires after a
// minute, and another worker takes the job. A job that does not decode moves to invalid.KEY.
//
// Monitor the keys below invalid, and rename a job back once it is repaired. A worker that gets a
// job with too many Tries should report it and call done, or the job is taken again and again.
func (q queue) take(ctx context.Context) (taken typed.Entry[job], err error) {
	var setAside bool
	revision, err := q.Transact(ctx, func(tx *typed.Tx[job]) error {
		taken, setAside = typed.Entry[job]{}, false // reset, because the transaction may be retried
		for e, err := range tx.Entries("job.*") {
			if errors.Is(err, typed.ErrInvalidValue) {
				setAside = true
				if err := tx.Tx.Put("invalid."+e.Key, e.Entry.Value, kv.Headers(e.Headers)); err != nil {
					return err
				}
				return tx.Purge(e.Key, kv.KeyTTL(time.Minute))
			}
			if err != nil {
				return err
			}
			err := tx.Tx.Create("lease."+e.Key, nil, kv.KeyTTL(time.Minute))
			if errors.Is(err, kv.ErrKeyExists) {
				continue // another worker holds the lease
			}
			if err != nil {
				return err
			}
			e.Value.Tries++
			taken = e
			return tx.Put(e.Key, e.Value)
		}
		return nil
	})
	if err == nil && setAside {
		return q.take(ctx) // a transaction for each, because a cluster limits the writes of a commit
	}
	if err == nil && taken.Key == "" {
		err = errIdle
	}
	taken.Revision = revision
	return taken, err
}

// done removes a job with its lease and history. If the lease has expired and another worker has
// taken the job, the error matches kv.ErrRevisionMismatch.
func (q queue) done(ctx context.Context, j typed.Entry[job]) error {
	soon := kv.KeyTTL(time.Minute) // lets the markers expire
	_, err := q.Apply(ctx, kv.PurgeOp(j.Key, kv.LastRevision(j.Revision), soon), kv.PurgeOp("lease."+j.Key, soon))
	return err
}

func TestQueueRetriesAbandonedJobs(t *testing.T) {
	everywhere(t, func(t *testing.T, db *kv.DB) {
		testQueue(t, func() *kv.DB { return db })
	})
}

func TestQueueSetsAsideJobsThatDoNotDecode(t *testing.T) {
	everywhere(t, func(t *testing.T, db *kv.DB) {
		ctx, b := t.Context(), bucket(t, db, kv.Config{})
		q := queue{typed.New[job](b)}
		for i, value := range []string{"not JSON", `{"Tries":"many"}`, `{"Task":"mail"}`, ""} {
			put(t, b, fmt.Sprint("job.", i), value, by("ann"))
		}
		j, err := q.take(ctx)
		require.NoError(t, err)
		require.Equal(t, job{Task: "mail", Tries: 1}, j.Value)
		require.NoError(t, q.done(ctx, j))
		require.ErrorIs(t, errOf(q.take(ctx)), errIdle)
		require.Empty(t, values(t, b, "job.*"))
		require.Equal(t, []string{"not JSON", `{"Tries":"many"}`, ""}, values(t, b, "invalid.job.*"))
		invalid, err := b.Get(ctx, "invalid.job.0")
		require.NoError(t, err)
		require.Equal(t, []string{"ann"}, invalid.Headers["Author"])

		put(t, b, "invalid.job.0", `{"Task":"repaired"}`)
		require.NoError(t, rename(ctx, b, "invalid.job.0", "job.0"))
		time.Sleep(2 * time.Minute) // the marker of job.0 would have expired
		j, err = q.take(ctx)
		require.NoError(t, err)
		require.Equal(t, "repaired", j.Value.Task)
	})
}

func TestQueueSurvivesPowerCut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := crashfs.New()
		testQueue(t, func() *kv.DB {
			disk = disk.Strict()
			db, err := kv.Open("data", kv.FileSystem(disk))
			require.NoError(t, err)
			t.Cleanup(func() { assert.NoError(t, db.Close()) })
			return db
		})
	})
}

// testQueue checks that an abandoned job is taken again, and that a finished job leaves
// nothing behind. It calls start again after the first job is taken.
func testQueue(t *testing.T, start func() *kv.DB) {
	ctx := t.Context()
	q := queue{typed.New[job](bucket(t, start(), kv.Config{}))}
	for _, key := range []string{"job.1", "job.2"} {
		require.NoError(t, errOf(q.Create(ctx, key, job{Task: key})))
	}
	take := func(key string, tries int) typed.Entry[job] {
		t.Helper()
		j, err := q.take(ctx)
		require.NoError(t, err)
		require.Equal(t, job{Task: key, Tries: tries}, j.Value)
		return j
	}
	take("job.1", 1)
	b := bucket(t, start(), kv.Config{})
	q = queue{typed.New[job](b)}
	second := take("job.2", 1)
	require.ErrorIs(t, errOf(q.take(ctx)), errIdle)
	require.NoError(t, q.done(ctx, second))

	time.Sleep(time.Minute)
	late := take("job.1", 2)
	time.Sleep(time.Minute)
	last := take("job.1", 3)
	require.ErrorIs(t, q.done(ctx, late), kv.ErrRevisionMismatch)
	require.NoError(t, q.done(ctx, last))
	require.ErrorIs(t, errOf(q.take(ctx)), errIdle)
	time.Sleep(time.Minute)
	synctest.Wait() // in a directory, Status counts the markers until the timer has removed them
	assert.Zero(t, status(t, b).Values)
}
