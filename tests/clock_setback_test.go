package tests_test

import (
	"bytes"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/internal/testkit/testsize"
	"github.com/revkv/kv/store"
	"github.com/revkv/kv/store/filestore"
)

// minute returns a time on the clock of a bubble, which starts at minute 0.
func minute(n int) time.Time { return time.Date(2000, 1, 1, 0, n, 0, 0, time.UTC) }

// writeAtMinutes returns a directory with a bucket b of minute 0, whose revisions have these times.
func writeAtMinutes(t *testing.T, minutes ...int) string {
	dir := t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		db, err := kv.Open(dir, kv.SyncNever())
		require.NoError(t, err)
		require.NoError(t, errOf(db.CreateBucket(t.Context(), kv.Config{Bucket: "b", History: kv.MaxHistory})))
		require.NoError(t, db.Close())
	})
	backend, err := filestore.Open(dir, filestore.Options{Sync: filestore.SyncNever()})
	require.NoError(t, err)
	log, err := backend.Open("b")
	require.NoError(t, err)
	for i, n := range minutes {
		record := store.Record{Revision: uint64(i + 1), Operation: store.Put, Key: string(rune('a' + i%2)), Created: minute(n).UnixNano()}
		require.NoError(t, log.Append([]store.Record{record}, nil))
	}
	require.NoError(t, log.Close())
	require.NoError(t, backend.Close())
	return dir
}

func TestRevisionAtAfterTheClockWasSetBack(t *testing.T) {
	const inDoubt = -1
	openers := map[string]func(dir string) (*kv.DB, error){
		"writer":    func(dir string) (*kv.DB, error) { return kv.Open(dir, kv.SyncNever()) },
		"on demand": func(dir string) (*kv.DB, error) { return kv.Open(dir, kv.SyncNever(), kv.LoadOnDemand()) },
		"snapshot":  func(dir string) (*kv.DB, error) { return kv.OpenReadOnly(dir) },
		"live":      func(dir string) (*kv.DB, error) { return kv.OpenReadOnly(dir, kv.Live()) },
		"live on demand": func(dir string) (*kv.DB, error) {
			return kv.OpenReadOnly(dir, kv.Live(), kv.LoadOnDemand())
		},
	}
	for name, c := range map[string]struct {
		written   []int // minutes
		now       int
		revisions map[int]int // by minute
	}{
		"correct clock": {[]int{10, 20, 30, 40}, 50, map[int]int{-5: 0, 5: 0, 10: 1, 25: 2, 35: 3, 50: 4, 60: 4}},
		"wrong times are in the future": {
			[]int{10, 20, 150, 151, 152, 153, 40, 50}, 60,
			map[int]int{5: 0, 15: 1, 25: inDoubt, 40: 7, 45: 7, 55: 8, 60: 8, 151: inDoubt, 200: 8},
		},
		"wrong times have passed": {
			[]int{10, 20, 150, 151, 152, 153, 40, 50, 160, 170}, 180,
			map[int]int{15: 1, 25: inDoubt, 45: inDoubt, 151: inDoubt, 155: 8, 165: 9, 180: 10},
		},
		"no write since the correction": {[]int{10, 20, 150, 151}, 60, map[int]int{15: 1, 25: inDoubt, 59: inDoubt}},
		"first write is wrong":          {[]int{150, 40, 50}, 60, map[int]int{-5: 0, 30: inDoubt, 45: 2}},
		"two corrections": {
			[]int{10, 50, 20, 60, 70, 120, 90, 130}, 140,
			map[int]int{5: 0, 15: inDoubt, 30: inDoubt, 55: 3, 80: inDoubt, 100: inDoubt, 125: 7},
		},
		"ahead for longer than the offset": {
			[]int{1, 2, 30, 32, 34, 36, 38, 40, 42, 37, 45}, 50, map[int]int{1: 1, 28: 2, 31: 3, 35: 5, 37: inDoubt, 44: 10},
		},
		"late write after the correction": {[]int{1, 130, 160, 190, 300, 290}, 400, map[int]int{45: 1, 200: inDoubt, 310: 6}},
		"ahead from the start":            {[]int{5, 7, 9, 11, 13, 15, 10, 20}, 30, map[int]int{6: 1, 12: inDoubt, 16: 7}},
		"set back before the creation":    {[]int{5, -30, -20, 10}, 30, map[int]int{-25: inDoubt, 15: 4}},
	} {
		for place, open := range testsize.Some(openers, "writer", "live on demand") {
			t.Run(name+"/"+place, func(t *testing.T) {
				dir := writeAtMinutes(t, c.written...)
				synctest.Test(t, func(t *testing.T) {
					time.Sleep(time.Until(minute(c.now)))
					db, err := open(dir)
					require.NoError(t, err)
					defer db.Close()
					b, err := db.Bucket(t.Context(), "b")
					require.NoError(t, err)
					require.NoError(t, errOf(b.Get(t.Context(), "b"))) // on demand, the keys are loaded out of order
					for n, want := range c.revisions {
						revision, err := b.RevisionAt(t.Context(), minute(n))
						if want == inDoubt {
							require.ErrorIs(t, err, kv.ErrHistoryTrimmed, "minute %d", n)
							require.ErrorContains(t, err, "use a revision")
							continue
						}
						require.NoError(t, err, "minute %d", n)
						require.EqualValues(t, want, revision, "minute %d", n)
					}
				})
			})
		}
	}
}

// A consumer with a start time begins after Wanted, so it would skip the revisions up to a later one.
func TestTimeThatWasShownTwiceHasItsFirstRevision(t *testing.T) {
	for name, written := range map[string][]int{
		"one boot in the past":  {100, 110, 120, 1, 2, 3, 4, 5, 6, 130},
		"two boots in the past": {100, 110, 120, 1, 2, 3, 1, 2, 3, 130},
	} {
		dir := writeAtMinutes(t, written...)
		db, err := kv.OpenReadOnly(dir)
		require.NoError(t, err)
		defer db.Close()
		b, err := db.Bucket(t.Context(), "b")
		require.NoError(t, err)
		var doubt *kv.RevisionError
		require.ErrorAs(t, errOf(b.RevisionAt(t.Context(), minute(105))), &doubt, name)
		require.EqualValues(t, 1, doubt.Wanted, name)
	}
}

// Open counts a revision from the future as created then, and saves that. It remains a guess.
func TestCorrectedTimeStaysInDoubt(t *testing.T) {
	dir := writeAtMinutes(t, 10, 150)
	synctest.Test(t, func(t *testing.T) {
		for _, now := range []int{30, 200} {
			time.Sleep(time.Until(minute(now)))
			db, err := kv.Open(dir, kv.SyncNever())
			require.NoError(t, err)
			b, err := db.Bucket(t.Context(), "b")
			require.NoError(t, err)
			require.ErrorIs(t, errOf(b.RevisionAt(t.Context(), minute(20))), kv.ErrHistoryTrimmed)
			revision, err := b.RevisionAt(t.Context(), time.Now())
			require.NoError(t, err)
			require.EqualValues(t, 2, revision)
			require.NoError(t, db.Close())
		}
	})
}

func TestExportWithDecreasingTimesIsImported(t *testing.T) {
	db, err := kv.OpenReadOnly(writeAtMinutes(t, 10, 150, 40))
	require.NoError(t, err)
	defer db.Close()
	b, err := db.Bucket(t.Context(), "b")
	require.NoError(t, err)
	var export bytes.Buffer
	require.NoError(t, b.Export(t.Context(), &export))

	imported, err := kv.New().Import(t.Context(), &export)
	require.NoError(t, err)
	require.ErrorIs(t, errOf(imported.RevisionAt(t.Context(), minute(45))), kv.ErrHistoryTrimmed)
	revision, err := imported.RevisionAt(t.Context(), minute(200))
	require.NoError(t, err)
	require.EqualValues(t, 3, revision)
}
