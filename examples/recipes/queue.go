package recipes

import (
	"context"
	"errors"
	"log/slog"
	"math"
	"math/rand/v2"
	"sync/atomic"
	"time"

	"github.com/revkv/kv"
	"github.com/revkv/kv/typed"
)

// A Queue holds jobs under keys such as job.17, and finds them by the time at which they are due.
type Queue struct {
	*typed.Bucket[Job]
	ByDue        *typed.Index[Job, string, int64]
	lastConflict *atomic.Int64 // in Unix milliseconds
}

// A Job is the value of a key of a queue.
type Job struct {
	Task  string
	Due   time.Time // the zero time is due at once
	Tries int
}

// NewQueue is called once in each process, whose workers share the result.
func NewQueue(b *kv.Bucket) Queue {
	jobs := typed.New[Job](b)
	byDue := jobs.Map("job.*").Index(func(j Job, add func(string, int64)) { add("all", j.Due.UnixMilli()) })
	return Queue{jobs, byDue, new(atomic.Int64)}
}

// ErrIdle is the error of Take if no job is due.
var ErrIdle = errors.New("no job is due")

// Take returns a due job, and postpones it by a minute. If the worker crashes, another one then
// takes the job. A job that does not decode is logged, and moves to invalid.KEY.
//
// A worker takes the job that has been due for longest. After a conflict it queries again, because
// its rows are stale. All other losers would try the same job next, so for a second it picks at
// random among the first 16.
//
// Monitor the keys below invalid, and rename a job back once it is repaired. A worker that gets a
// job with too many Tries should report it and call Done, or the job is taken again and again.
func (q Queue) Take(ctx context.Context) (typed.Row[Job], error) {
	for {
		limit := 1
		if time.Since(time.UnixMilli(q.lastConflict.Load())) < time.Second {
			limit = 16
		}
		due, err := q.dueJobs(ctx, limit)
		if err != nil {
			return typed.Row[Job]{}, err
		}
		if len(due) == 0 {
			return typed.Row[Job]{}, ErrIdle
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
func (q Queue) dueJobs(ctx context.Context, limit int) (due []typed.Row[Job], _ error) {
	for row, err := range q.ByDue.In("all").Between(math.MinInt64, time.Now().UnixMilli()+1).Limit(limit).Rows(ctx) {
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

func (q Queue) setAside(ctx context.Context, invalid *typed.ValueError) error {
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

// Done removes a job with its history, and lets the marker expire. If the minute has passed and
// another worker has taken the job, the error matches kv.ErrRevisionMismatch.
func (q Queue) Done(ctx context.Context, j typed.Row[Job]) error {
	_, err := q.Purge(ctx, j.Key, kv.LastRevision(j.Revision), kv.KeyTTL(time.Minute))
	return err
}
