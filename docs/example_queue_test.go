package docs_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"time"

	"github.com/revkv/kv"
	"github.com/revkv/kv/typed"
)

// A queue holds jobs in key order, with keys such as job.0001.
type queue struct{ *typed.Bucket[job] }

type job struct {
	Task  string
	Tries int
}

const maxTries = 3

var errIdle = errors.New("no job is waiting")

// take leases the oldest job that has no lease. If the worker crashes, the lease expires after a
// minute, and another worker takes the job. After maxTries the job is moved to failed.*.
func (q queue) take(ctx context.Context) (taken typed.Entry[job], err error) {
	revision, err := q.Transact(ctx, func(tx *typed.Tx[job]) error {
		taken = typed.Entry[job]{} // reset, because the transaction may be retried
		for e, err := range tx.Entries("job.*") {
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
			if e.Value.Tries <= maxTries {
				taken = e
				return tx.Put(e.Key, e.Value)
			}
			if err := tx.Put("failed."+e.Key, e.Value); err != nil {
				return err
			}
			if err := tx.Delete(e.Key); err != nil {
				return err
			}
		}
		return nil
	})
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

// Workers take jobs from a queue. In a directory it survives crashes of workers and of the program.
func Example_queue() {
	ctx := context.Background()
	b, err := kv.New().CreateBucket(ctx, kv.Config{Bucket: "jobs"})
	if err != nil {
		log.Fatal(err)
	}
	q := queue{typed.New[job](b)}
	for i, task := range []string{"greet ann", "greet bob"} {
		if _, err := q.Create(ctx, fmt.Sprintf("job.%04d", i+1), job{Task: task}); err != nil {
			log.Fatal(err)
		}
	}
	for {
		j, err := q.take(ctx)
		if errors.Is(err, errIdle) {
			break
		}
		if err != nil {
			log.Fatal(err)
		}
		fmt.Println(j.Key, j.Value.Task)
		if err := q.done(ctx, j); err != nil {
			log.Fatal(err)
		}
	}
	// Output:
	// job.0001 greet ann
	// job.0002 greet bob
}
