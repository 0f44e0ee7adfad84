package manual

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/natskv/natskvtest"
	"github.com/revkv/kv/store/filestore/vfs/crashfs"
	"github.com/revkv/kv/typed"
)

// A queue holds jobs under keys such as job.17, and finds them by the time at which they are due.
type queue struct {
	*typed.Bucket[job]
	byDue        *typed.Index[job, string, int64]
	lastConflict *atomic.Int64 // in Unix milliseconds
}

type job struct {
	Task  string
	Due   time.Time // the zero time is due at once
	Tries int
}

// newQueue is called once in each process, whose workers share the result.
func newQueue(b *kv.Bucket) queue {
	jobs := typed.New[job](b)
	byDue := jobs.Map("job.*").Index(func(j job, add func(string, int64)) { add("all", j.Due.UnixMilli()) })
	return queue{jobs, byDue, new(atomic.Int64)}
}

var errIdle = errors.New("no job is due")

// take returns a due job, and postpones it by a minute. If the worker crashes, another one then takes
// the job. A job that does not decode is logged, and moves to invalid.KEY.
//
// A worker takes the job that has been due for longest. After a conflict it queries again, because its
// rows are stale. All other losers would try the same job next, so for a second it picks at random among
// the first 16.
//
// Monitor the keys below invalid, and rename a job back once it is repaired. A worker that gets a
// job with too many Tries should report it and call done, or the job is taken again and again.
func (q queue) take(ctx context.Context) (typed.Row[job], error) {
	for {
		limit := 1
		if time.Since(time.UnixMilli(q.lastConflict.Load())) < time.Second {
			limit = 16
		}
		due, err := q.dueJobs(ctx, limit)
		if err != nil {
			return typed.Row[job]{}, err
		}
		if len(due) == 0 {
			return typed.Row[job]{}, errIdle
		}
		row := due[rand.IntN(len(due))]
		row.Value.Due = time.Now().Add(time.Minute)
		row.Value.Tries++
		row.Revision, err = q.Update(ctx, row.Key, row.Value, row.Revision) // only one worker succeeds
		if !errors.Is(err, kv.ErrRevisionMismatch) {
			return row, err
		}
		q.lastConflict.Store(time.Now().UnixMilli())
	}
}

// dueJobs returns the first jobs that are due, after it has set aside those that do not decode.
func (q queue) dueJobs(ctx context.Context, limit int) (due []typed.Row[job], _ error) {
	for row, err := range q.byDue.In("all").Between(math.MinInt64, time.Now().UnixMilli()+1).Limit(limit).Rows(ctx) {
		if invalid, ok := errors.AsType[*typed.ValueError](err); ok {
			slog.Error("setting a job aside", "error", invalid)
			if err := q.setAside(ctx, invalid); err != nil && len(due) == 0 {
				return nil, err
			} else if err != nil {
				slog.Error("the job stays in the queue", "error", err)
				return due, nil
			}
			return q.dueJobs(ctx, limit) // a query reports only the first such job
		}
		if err != nil {
			return nil, err
		}
		due = append(due, row)
	}
	return due, nil
}

func (q queue) setAside(ctx context.Context, invalid *typed.ValueError) error {
	_, err := q.Bucket.Bucket.Transact(ctx, func(tx *kv.Tx) error {
		e, err := tx.Get(invalid.Key)
		if errors.Is(err, kv.ErrKeyNotFound) || err == nil && e.Revision != invalid.Revision {
			return nil // it has been moved or repaired
		}
		if err != nil {
			return err
		}
		if err := tx.Put("invalid."+e.Key, e.Value, kv.Headers(e.Headers)); err != nil {
			return err
		}
		return tx.Purge(e.Key, kv.KeyTTL(time.Minute))
	})
	return err
}

// done removes a job with its history, and lets the marker expire. If the minute has passed and
// another worker has taken the job, the error matches kv.ErrRevisionMismatch.
func (q queue) done(ctx context.Context, j typed.Row[job]) error {
	_, err := q.Purge(ctx, j.Key, kv.LastRevision(j.Revision), kv.KeyTTL(time.Minute))
	return err
}

func TestQueueWaitsUntilAJobIsDue(t *testing.T) {
	everywhere(t, func(t *testing.T, db *kv.DB) {
		ctx, q := t.Context(), newQueue(bucket(t, db, kv.Config{}))
		require.NoError(t, errOf(q.Create(ctx, "job.1", job{Due: time.Now().Add(2 * time.Second)})))
		require.NoError(t, errOf(q.Create(ctx, "job.2", job{Due: time.Now().Add(time.Second)})))
		require.ErrorIs(t, errOf(q.take(ctx)), errIdle)
		time.Sleep(2 * time.Second)
		for _, key := range []string{"job.2", "job.1"} {
			j, err := q.take(ctx)
			require.NoError(t, err)
			require.Equal(t, key, j.Key)
		}
	})
}

// Each worker is a process with its own link. The time is simulated, so it counts round trips.
func TestQueueFeedsAllWorkersOfACluster(t *testing.T) {
	const workers, jobsPerWorker, roundTrip = 8, 15, 10 * time.Millisecond
	synctest.Test(t, func(t *testing.T) {
		server := kv.New()
		producer := newQueue(bucket(t, openCluster(t, natskvtest.NewLink(t, server).JetStream()), kv.Config{}))
		for i := range 500 {
			require.NoError(t, errOf(producer.Create(t.Context(), fmt.Sprint("job.", i), job{})))
		}
		var queues []queue
		for range workers {
			link := natskvtest.NewLink(t, server)
			queues = append(queues, newQueue(bucket(t, openCluster(t, link.JetStream()), kv.Config{})))
			link.SetLatency(roundTrip / 2)
		}
		ctx, cancel := context.WithTimeout(t.Context(), 6*jobsPerWorker*roundTrip)
		defer cancel()
		var taken sync.Map
		var running sync.WaitGroup
		for _, q := range queues {
			running.Go(func() {
				for range jobsPerWorker {
					j, err := q.take(ctx)
					if !assert.NoError(t, err) {
						return
					}
					_, wasTaken := taken.LoadOrStore(j.Key, true)
					assert.False(t, wasTaken, j.Key)
				}
			})
		}
		running.Wait()
	})
}

func TestQueueRetriesAbandonedJobs(t *testing.T) {
	everywhere(t, func(t *testing.T, db *kv.DB) {
		testQueue(t, func() *kv.DB { return db })
	})
}

func TestQueueSetsAsideJobsThatDoNotDecode(t *testing.T) {
	everywhere(t, func(t *testing.T, db *kv.DB) {
		ctx, b := t.Context(), bucket(t, db, kv.Config{})
		q := newQueue(b)
		for i, value := range []string{"not JSON", `{"Tries":"many"}`, `{"Task":"mail"}`, ""} {
			put(t, b, fmt.Sprint("job.", i), value, by("ann"))
		}
		j, err := q.take(ctx)
		require.NoError(t, err)
		require.Equal(t, "mail", j.Value.Task)
		require.Len(t, values(t, b, "invalid.job.*"), 3, "also in a queue that is never idle")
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

// The recipe says how a worker takes a job if its struct lacks some of the stored fields.
func TestEditTakesAJobAndKeepsOtherFields(t *testing.T) {
	everywhere(t, func(t *testing.T, db *kv.DB) {
		ctx, b := t.Context(), bucket(t, db, kv.Config{})
		q := newQueue(b)
		put(t, b, "job.1", `{"Body":"kept"}`)
		for row, err := range q.byDue.In("all").Rows(ctx) {
			require.NoError(t, err)
			take := func(old typed.Entry[job]) (job, error) {
				if old.Revision != row.Revision {
					return job{}, kv.ErrRevisionMismatch
				}
				old.Value.Tries++
				return old.Value, nil
			}
			require.NoError(t, errOf(q.Edit(ctx, row.Key, take)))
			require.ErrorIs(t, errOf(q.Edit(ctx, row.Key, take)), kv.ErrRevisionMismatch)
		}
		stored := values(t, b, "job.1")[0]
		require.Contains(t, stored, `"Body":"kept"`)
		require.Contains(t, stored, `"Tries":1`)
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
	q := newQueue(bucket(t, start(), kv.Config{}))
	for _, key := range []string{"job.1", "job.2"} {
		require.NoError(t, errOf(q.Create(ctx, key, job{Task: key})))
	}
	take := func(key string, tries int) typed.Row[job] {
		t.Helper()
		j, err := q.take(ctx)
		require.NoError(t, err)
		require.Equal(t, job{Task: key, Due: j.Value.Due, Tries: tries}, j.Value)
		return j
	}
	take("job.1", 1)
	b := bucket(t, start(), kv.Config{})
	q = newQueue(b)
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
	synctest.Sleep(time.Minute) // in a directory, Status counts the markers until the timer has removed them
	assert.Zero(t, status(t, b).Values)
}
