package docs_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"log/slog"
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
		if isBadRecord(err) {
			continue
		}
		if err != nil {
			return err
		}
		fmt.Println(row.Key, row.Revision, row.Value.Customer)
	}

	done, err := byStatus.In("done").Count(ctx)
	if err != nil && !isBadRecord(err) {
		return err
	}
	for group, err := range byStatus.Groups(ctx) {
		if isBadRecord(err) {
			continue
		}
		if err != nil {
			return err
		}
		fmt.Println(group.Name, group.Count)
	}
	fmt.Println(done, "finished")

	newest := byCustomer.In("ann").Reverse().Limit(20)
	var last typed.Row[Job]
	for more := true; more; {
		more = false
		for row, err := range newest.After(last.Value.Created.UnixMilli(), last.Key).Rows(ctx) {
			if isBadRecord(err) {
				continue
			}
			if err != nil {
				return err
			}
			fmt.Println(row.Key)
			last, more = row, true
		}
	}
	return nil
}

func isBadRecord(err error) bool {
	invalid, ok := errors.AsType[*typed.ValueError](err)
	if ok {
		slog.Error("a record is missing from the results", "error", invalid)
	}
	return ok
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
		"job.5", `{"Customer":"dee","Status":1}`,
	)
	if err := queryJobs(ctx, b, time.Now()); err != nil {
		log.Fatal(err)
	}
	// Output:
	// job.4 4 cy
	// job.2 2 ann
	// done 1
	// open 3
	// 1 finished
	// job.2
	// job.1
}
