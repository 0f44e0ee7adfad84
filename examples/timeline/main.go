// Timeline prints when a key had which value, newest first. It reads a backup in place: a repository,
// an archive or a database directory. A repository also has the values that the bucket has trimmed.
//
//	go run ./examples/timeline backups shop price.tea
//
// Each point is verified when it is opened. For thousands of points, "kv history" is much faster.
package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log"
	"os"
	"slices"
	"time"

	"github.com/revkv/kv"
	"github.com/revkv/kv/kvbackup"
)

func main() {
	const usage = "usage: timeline BACKUP BUCKET KEY"
	switch args := os.Args[1:]; len(args) {
	case 0:
		fmt.Println(usage)
	case 3:
		if err := run(context.Background(), os.Stdout, args[0], args[1], args[2]); err != nil {
			log.Fatal(err)
		}
	default:
		log.Fatal(usage)
	}
}

func run(ctx context.Context, out io.Writer, path, bucket, key string) error {
	printed := map[string]bool{} // most points repeat the revisions of their neighbors
	show := func(at time.Time) (point time.Time, err error) {
		db, point, err := kvbackup.Open(ctx, path, at)
		if db == nil {
			return point, err
		}
		defer db.Close()
		if err != nil {
			log.Print(err) // kvbackup.ErrPartial: the point lacks the newest state of some buckets
		}
		var history []kv.Entry
		b, err := db.Bucket(ctx, bucket)
		if err == nil {
			history, err = b.History(ctx, key)
		}
		if errors.Is(err, kv.ErrBucketNotFound) || errors.Is(err, kv.ErrKeyNotFound) {
			return point, nil // an earlier point may have the key
		}
		for _, e := range slices.Backward(history) {
			line := fmt.Sprintf("%s  revision %d  %v %q", e.Created.Format(time.DateTime), e.Revision, e.Operation, e.Value)
			if !printed[line] {
				printed[line] = true
				fmt.Fprintln(out, line)
			}
		}
		return point, err
	}
	newest, err := show(time.Time{})
	var points []time.Time
	if err == nil && !newest.IsZero() { // only a repository has points
		points, err = kvbackup.Points(ctx, path)
	}
	if err != nil {
		return err
	}
	for _, at := range slices.Backward(points) {
		if _, err := show(at); err != nil {
			return err
		}
	}
	if len(printed) == 0 {
		return fmt.Errorf("%s has no key %q in bucket %q", path, key, bucket)
	}
	return nil
}
