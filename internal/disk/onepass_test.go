package disk_test

import (
	"bytes"
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/internal/outer/inside"
	"github.com/revkv/kv/internal/testkit/apitest"
	"github.com/revkv/kv/internal/testkit/testsize"
)

var once = inside.KV.ReadOnce()

// fill writes enough revisions of all kinds for several windows.
func fill(t *testing.T, b *kv.Bucket) {
	random := rand.New(rand.NewPCG(1, 2))
	sizes := []int{0, 1, 100, 400, 400, 400, 512, 513, 3000}
	for range 10 {
		var ops []kv.Op
		for _, n := range random.Perm(8000)[:600] {
			key := fmt.Sprintf("k.%x", n)
			value := bytes.Repeat([]byte{byte(random.IntN(256))}, sizes[random.IntN(len(sizes))])
			switch random.IntN(20) {
			case 0:
				ops = append(ops, kv.DeleteOp(key))
			case 1:
				ops = append(ops, kv.PurgeOp(key))
			case 2:
				ops = append(ops, kv.PutOp(key+":foreign", value, kv.AnyKey(), kv.Headers(map[string][]string{"A": {key}})))
			case 3:
				ops = append(ops, kv.PutOp(key, value, kv.KeyTTL(time.Hour)))
			default:
				ops = append(ops, kv.PutOp(key, value))
			}
		}
		_, err := b.Apply(t.Context(), ops...)
		require.NoError(t, err)
	}
}

// entries lists a bucket. It calls during, if that is not nil, after the first entry.
func entries(ctx context.Context, b *kv.Bucket, during func()) (all []kv.Entry, err error) {
	for e, err := range b.Entries(ctx, ">") {
		if err != nil {
			return all, err
		}
		all = append(all, e)
		if len(all) == 1 && during != nil {
			during()
		}
	}
	return all, nil
}

func export(t *testing.T, b *kv.Bucket) string {
	var text strings.Builder
	require.NoError(t, b.Export(t.Context(), &text))
	return text.String()
}

func TestResultsAreTheSame(t *testing.T) {
	for _, compressed := range []bool{false, true}[:testsize.Scale(1, 2, 2)] {
		dir := t.TempDir()
		db, err := kv.Open(dir, once, kv.SegmentSize(2<<20))
		require.NoError(t, err)
		b := apitest.NewBucket(t, db, kv.Config{Bucket: "b", History: 3, Compression: compressed})
		fill(t, b)
		read := func(opts ...kv.OpenOption) ([]kv.Entry, string) {
			reader, err := kv.OpenReadOnly(dir, append(opts, kv.Live(), kv.LoadOnDemand())...)
			require.NoError(t, err)
			defer reader.Close()
			reopened, err := reader.Bucket(t.Context(), b.Name())
			require.NoError(t, err)
			all, err := entries(t.Context(), reopened, nil)
			require.NoError(t, err)
			return all, export(t, reopened)
		}
		want, wantExport := read()
		got, gotExport := read(once)
		require.Equal(t, want, got)
		require.True(t, wantExport == gotExport)
		for range b.Entries(t.Context(), ">") {
			break // no further window follows
		}

		got, err = entries(t.Context(), b, func() { // a listing is a snapshot
			var purges []kv.Op
			for _, e := range want {
				purges = append(purges, kv.PurgeOp(e.Key, kv.AnyKey()))
			}
			_, err := b.Apply(t.Context(), purges...)
			require.NoError(t, err)
			require.NoError(t, b.Compact(t.Context()))
		})
		require.NoError(t, err)
		require.Equal(t, want, got)
		require.NoError(t, db.Close())
	}
}

func TestComparisonsAreTheSame(t *testing.T) {
	dirs := [2]string{t.TempDir(), t.TempDir()}
	var name string
	for i, dir := range dirs {
		db, err := kv.Open(dir, kv.SyncNever())
		require.NoError(t, err)
		b := apitest.NewBucket(t, db, kv.Config{Bucket: "b", History: 3})
		fill(t, b)
		name = b.Name()
		for n := i; n < 300; n += 2 {
			apitest.Put(t, b, fmt.Sprintf("k.%x", n*20))
		}
		require.NoError(t, db.Close())
	}
	changes := func(opts ...kv.OpenOption) []kv.Change {
		var buckets [2]*kv.Bucket
		for i, dir := range dirs {
			db, err := kv.OpenReadOnly(dir, append(opts, kv.LoadOnDemand())...)
			require.NoError(t, err)
			defer db.Close()
			buckets[i], err = db.Bucket(t.Context(), name)
			require.NoError(t, err)
		}
		found, err := buckets[0].ChangesFrom(t.Context(), "k.*", buckets[1], kv.Reverse())
		require.NoError(t, err)
		return found
	}
	want := changes()
	require.NotEmpty(t, want)
	require.Equal(t, want, changes(once))
}

func TestListingKeepsItsOptions(t *testing.T) {
	db, err := kv.Open(t.TempDir(), once)
	require.NoError(t, err)
	defer db.Close()
	b := apitest.NewBucket(t, db, kv.Config{})
	apitest.Put(t, b, "a", "b", "c")
	got, err := apitest.Listed(b.Entries(t.Context(), ">", kv.Reverse(), kv.Limit(2)))
	require.NoError(t, err)
	require.Equal(t, []string{"c=v3", "b=v2"}, got)
}

func TestListingOmitsKeysThatExpireMeanwhile(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db, err := kv.Open(t.TempDir(), once)
		require.NoError(t, err)
		defer db.Close()
		b := apitest.NewBucket(t, db, kv.Config{Bucket: "b"})
		apitest.Put(t, b, "a", "c")
		_, err = b.Put(t.Context(), "b", nil, kv.KeyTTL(time.Minute))
		require.NoError(t, err)
		got, err := entries(t.Context(), b, func() { time.Sleep(time.Hour) })
		require.NoError(t, err)
		require.Len(t, got, 2)
		require.Equal(t, "c", got[1].Key)
	})
}

func TestIncompleteListingEndsWithAnError(t *testing.T) {
	dir := t.TempDir()
	db, err := kv.Open(dir, once)
	require.NoError(t, err)
	b := apitest.NewBucket(t, db, kv.Config{Bucket: "b"})
	for key := range strings.FieldsSeq("h g f e d c b a") {
		_, err := b.PutString(t.Context(), key, "value of "+key)
		require.NoError(t, err)
	}

	ctx, cancel := context.WithCancel(t.Context())
	beforeError, err := entries(ctx, b, cancel)
	require.ErrorIs(t, err, context.Canceled)
	require.Len(t, beforeError, 1)
	_, err = entries(t.Context(), b, func() { require.NoError(t, db.Close()) })
	require.ErrorIs(t, err, kv.ErrClosed)

	segments, err := filepath.Glob(filepath.Join(dir, "*", "*.seg"))
	require.NoError(t, err)
	content, err := os.ReadFile(segments[0])
	require.NoError(t, err)
	require.NoError(t, os.WriteFile(segments[0], bytes.Replace(content, []byte("value of d"), []byte("VALUE of d"), 1), 0o600))
	db, err = kv.OpenReadOnly(dir, once)
	require.NoError(t, err)
	defer db.Close()
	b, err = db.Bucket(t.Context(), b.Name())
	require.NoError(t, err)
	got, err := entries(t.Context(), b, nil)
	require.ErrorIs(t, err, kv.ErrCorrupt)
	require.Len(t, got, 3)
	require.ErrorIs(t, b.Export(t.Context(), new(strings.Builder)), kv.ErrCorrupt)
}
