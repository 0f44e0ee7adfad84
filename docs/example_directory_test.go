package docs_test

import (
	"context"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
)

func countStart(ctx context.Context, dir string) error {
	db, err := kv.Open(dir, kv.LockTimeout(5*time.Second)) // creates the directory, or waits for another run
	if err != nil {
		return err
	}
	defer db.Close()
	b, err := db.CreateBucket(ctx, kv.Config{Bucket: "program"}) // created on the first start
	if err != nil {
		return err
	}
	_, err = b.Edit(ctx, "starts", func(old kv.Entry) ([]byte, error) { // returns after the fsync
		n, _ := strconv.Atoi(string(old.Value)) // 0 if the key has no value
		return strconv.AppendInt(nil, int64(n+1), 10), nil
	})
	return err
}

func TestProgramCountsItsStarts(t *testing.T) {
	dir := t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		open := inDirectory(t, dir, "program")
		runAgain(t, open, func() error { return countStart(t.Context(), dir) })
		open(func(b *kv.Bucket) {
			e, err := b.Get(t.Context(), "starts")
			require.NoError(t, err)
			require.Equal(t, strconv.Itoa(1+concurrentRuns), string(e.Value))
		})
	})
}
