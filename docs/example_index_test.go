package docs_test

import (
	"context"
	"fmt"
	"log"
	"math"
	"time"

	"github.com/revkv/kv"
	"github.com/revkv/kv/typed"
)

// Job has only those fields of the stored records that the queries need.
type Job struct {
	Customer, Status string
	Created, Due     time.Time
}

func queryJobs(ctx context.Context, b *kv.Bucket, now time.Time) error {
	jobs := typed.New[Job](b).Map("job.>")
	byStatus := jobs.Index(func(j Job, add func(string, int64)) { add(j.Status, j.Due.UnixMilli()) })
	byCustomer := jobs.Index(func(j Job, add func(string, int64)) { add(j.Customer, j.Created.UnixMilli()) })

	for row, err := range byStatus.In("open").Between(math.MinInt64, now.UnixMilli()).Limit(10).Rows(ctx) {
		if err != nil {
			return err
		}
		fmt.Println(row.Key, row.Revision, row.Value.Customer)
	}

	done, err := byStatus.In("done").Count(ctx)
	if err != nil {
		return err
	}
	fmt.Println(done, "done")

	newest := byCustomer.In("ann").Reverse().Limit(1)
	var last typed.Row[Job]
	for row, err := range newest.Rows(ctx) {
		if err != nil {
			return err
		}
		last = row
	}
	for row, err := range newest.After(last.Value.Created.UnixMilli(), last.Key).Rows(ctx) {
		if err != nil {
			return err
		}
		fmt.Println(row.Key, "follows", last.Key)
	}
	return nil
}

// Indexes find records by their fields.
func Example_indexes() {
	ctx := context.Background()
	b := exampleBucket(ctx, kv.Config{Bucket: "jobs"})
	examplePut(ctx, b,
		"job.1", `{"Customer":"ann","Status":"done","Created":"2020-01-01T00:00:00Z","Body":"not kept in memory"}`,
		"job.2", `{"Customer":"ann","Status":"open","Created":"2020-01-02T00:00:00Z","Due":"2020-01-03T00:00:00Z"}`,
		"job.3", `{"Customer":"bob","Status":"open","Created":"2020-01-03T00:00:00Z","Due":"2999-01-01T00:00:00Z"}`,
		"job.4", `{"Customer":"cy","Status":"open"}`,
	)
	if err := queryJobs(ctx, b, time.Now()); err != nil {
		log.Fatal(err)
	}
	// Output:
	// job.4 4 cy
	// job.2 2 ann
	// 1 done
	// job.1 follows job.2
}
