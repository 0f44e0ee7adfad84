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

// A queue has its jobs in the order of their keys, such as job.0001.
type queue struct{ *typed.Bucket[job] }

type job struct {
	Task  string
	Tries int
}

var errIdle = errors.New("no job is waiting")

// take gives the oldest job that no worker has to the caller. If the caller crashes, another worker gets the job after a minute,
// because the lease expires. After three tries the job has failed.
func (q queue) take(ctx context.Context) (taken typed.Entry[job], err error) {
	revision, err := q.Transact(ctx, func(tx *typed.Tx[job]) error {
		taken = typed.Entry[job]{} // the function can be called again
		for e, err := range tx.Entries("job.*") {
			if err != nil {
				return err
			}
			if err := tx.Tx.Create("lease."+e.Key, nil, kv.KeyTTL(time.Minute)); errors.Is(err, kv.ErrKeyExists) {
				continue // another worker has it
			} else if err != nil {
				return err
			}
			if e.Value.Tries++; e.Value.Tries > 3 {
				if err := errors.Join(tx.Put("failed."+e.Key, e.Value), tx.Delete(e.Key)); err != nil {
					return err
				}
				continue
			}
			taken = e
			return tx.Put(e.Key, e.Value)
		}
		return nil
	})
	if err == nil && taken.Key == "" {
		err = errIdle
	}
	taken.Revision = revision
	return taken, err
}

// done removes a job with its lease and history. If the lease has expired and another worker has the job now, the error is
// kv.ErrRevisionMismatch.
func (q queue) done(ctx context.Context, j typed.Entry[job]) error {
	soon := kv.KeyTTL(time.Minute) // then the markers are gone too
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
