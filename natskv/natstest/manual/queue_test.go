package manual

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/examples/recipes"
	"github.com/revkv/kv/natskv/natskvtest"
	"github.com/revkv/kv/store/filestore/vfs/crashfs"
	"github.com/revkv/kv/typed"
)

func TestQueueWaitsUntilAJobIsDue(t *testing.T) {
	everywhere(t, func(t *testing.T, db *kv.DB) {
		ctx, q := t.Context(), recipes.NewQueue(bucket(t, db, kv.Config{}))
		require.NoError(t, errOf(q.Create(ctx, "job.1", recipes.Job{Due: time.Now().Add(2 * time.Second)})))
		require.NoError(t, errOf(q.Create(ctx, "job.2", recipes.Job{Due: time.Now().Add(time.Second)})))
		require.ErrorIs(t, errOf(q.Take(ctx)), recipes.ErrIdle)
		time.Sleep(2 * time.Second)
		for _, key := range []string{"job.2", "job.1"} {
			j, err := q.Take(ctx)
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
		producer := recipes.NewQueue(bucket(t, openCluster(t, natskvtest.NewLink(t, server).JetStream()), kv.Config{}))
		for i := range 500 {
			require.NoError(t, errOf(producer.Create(t.Context(), fmt.Sprint("job.", i), recipes.Job{})))
		}
		var queues []recipes.Queue
		for range workers {
			link := natskvtest.NewLink(t, server)
			queues = append(queues, recipes.NewQueue(bucket(t, openCluster(t, link.JetStream()), kv.Config{})))
			link.SetLatency(roundTrip / 2)
		}
		ctx, cancel := context.WithTimeout(t.Context(), 6*jobsPerWorker*roundTrip)
		defer cancel()
		var taken sync.Map
		var running sync.WaitGroup
		for _, q := range queues {
			running.Go(func() {
				for range jobsPerWorker {
					j, err := q.Take(ctx)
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
		q := recipes.NewQueue(b)
		for i, value := range []string{"not JSON", `{"Tries":"many"}`, `{"Task":"mail"}`, ""} {
			put(t, b, fmt.Sprint("job.", i), value, recipes.By("ann"))
		}
		j, err := q.Take(ctx)
		require.NoError(t, err)
		require.Equal(t, "mail", j.Value.Task)
		require.Len(t, values(t, b, "invalid.job.*"), 3, "also in a queue that is never idle")
		require.NoError(t, q.Done(ctx, j))
		require.ErrorIs(t, errOf(q.Take(ctx)), recipes.ErrIdle)
		require.Empty(t, values(t, b, "job.*"))
		require.Equal(t, []string{"not JSON", `{"Tries":"many"}`, ""}, values(t, b, "invalid.job.*"))
		invalid, err := b.Get(ctx, "invalid.job.0")
		require.NoError(t, err)
		require.Equal(t, []string{"ann"}, invalid.Headers["Author"])

		put(t, b, "invalid.job.0", `{"Task":"repaired"}`)
		require.NoError(t, recipes.Rename(ctx, b, "invalid.job.0", "job.0"))
		time.Sleep(2 * time.Minute) // the marker of job.0 would have expired
		j, err = q.Take(ctx)
		require.NoError(t, err)
		require.Equal(t, "repaired", j.Value.Task)
	})
}

// The recipe says how a worker takes a job if its struct lacks some of the stored fields.
func TestEditTakesAJobAndKeepsOtherFields(t *testing.T) {
	everywhere(t, func(t *testing.T, db *kv.DB) {
		ctx, b := t.Context(), bucket(t, db, kv.Config{})
		q := recipes.NewQueue(b)
		put(t, b, "job.1", `{"Body":"kept"}`)
		for row, err := range q.ByDue.In("all").Rows(ctx) {
			require.NoError(t, err)
			take := func(old typed.Entry[recipes.Job]) (recipes.Job, error) {
				if old.Revision != row.Revision {
					return recipes.Job{}, kv.ErrRevisionMismatch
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
	q := recipes.NewQueue(bucket(t, start(), kv.Config{}))
	for _, key := range []string{"job.1", "job.2"} {
		require.NoError(t, errOf(q.Create(ctx, key, recipes.Job{Task: key})))
	}
	take := func(key string, tries int) typed.Row[recipes.Job] {
		t.Helper()
		j, err := q.Take(ctx)
		require.NoError(t, err)
		require.Equal(t, recipes.Job{Task: key, Due: j.Value.Due, Tries: tries}, j.Value)
		return j
	}
	take("job.1", 1)
	b := bucket(t, start(), kv.Config{})
	q = recipes.NewQueue(b)
	second := take("job.2", 1)
	require.ErrorIs(t, errOf(q.Take(ctx)), recipes.ErrIdle)
	require.NoError(t, q.Done(ctx, second))

	time.Sleep(time.Minute)
	late := take("job.1", 2)
	time.Sleep(time.Minute)
	last := take("job.1", 3)
	require.ErrorIs(t, q.Done(ctx, late), kv.ErrRevisionMismatch)
	require.NoError(t, q.Done(ctx, last))
	require.ErrorIs(t, errOf(q.Take(ctx)), recipes.ErrIdle)
	synctest.Sleep(time.Minute) // in a directory, Status counts the markers until the timer has removed them
	assert.Zero(t, status(t, b).Values)
}
