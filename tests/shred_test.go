package tests_test

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/internal/engine/shred"
	"github.com/revkv/kv/internal/outer/inside"
	"github.com/revkv/kv/internal/testkit/apitest"
	"github.com/revkv/kv/internal/testkit/testsize"
	"github.com/revkv/kv/store/filestore/vfs/crashfs"
)

func TestShredRemovesOnlyItsKeys(t *testing.T) {
	apitest.Everywhere(t, func(t *testing.T, db *kv.DB) {
		ctx := t.Context()
		b := apitest.NewBucket(t, db, kv.Config{Bucket: "B", History: 5, DeleteMarkerTTL: time.Hour})
		apitest.Put(t, b, "ann.mail", "bob.mail", "ann.old", "ann.mail", "bob.mail")
		_, err := b.Delete(ctx, "ann.old")
		require.NoError(t, err)
		w, err := b.Watch(ctx, "ann.mail", kv.UpdatesOnly())
		require.NoError(t, err)
		defer w.Stop()

		require.ErrorIs(t, b.Shred(ctx, "ann@"), kv.ErrInvalidPattern)
		require.NoError(t, b.Shred(ctx, "ann.>"))
		event, err := w.Next(ctx)
		require.NoError(t, err)
		assert.Equal(t, kv.Purge, event.Operation)
		for _, key := range []string{"ann.mail", "ann.old"} {
			_, err = b.History(ctx, key)
			assert.ErrorIs(t, err, kv.ErrKeyNotFound)
		}
		past, err := apitest.Listed(b.EntriesAt(ctx, ">", 4))
		require.NoError(t, err)
		assert.Len(t, past, 1)

		revision, err := b.Create(ctx, "ann.mail", nil)
		require.NoError(t, err)
		changes, err := b.RevertAll(ctx, ">", 3)
		require.NoError(t, err)
		require.Len(t, changes, 2)
		assert.Equal(t, revision, changes[0].Now.Revision)
		assert.Zero(t, changes[0].Before.Revision)
		assert.EqualValues(t, 2, changes[1].Before.Revision)
	})
}

func TestShredPurgesEachKeyOnceAndInOrder(t *testing.T) {
	b := apitest.NewBucket(t, kv.New(), kv.Config{Bucket: "B", History: 2})
	apitest.Put(t, b, "c", "a", "c", "b", "a")
	w, err := b.Watch(t.Context(), ">", kv.UpdatesOnly(), kv.EveryRevision(1))
	require.NoError(t, err)
	defer w.Stop()
	require.NoError(t, b.Shred(t.Context(), ">"))
	var keys []string
	for e, ok, err := w.Poll(); ok || err != nil; e, ok, err = w.Poll() {
		require.NoError(t, err, "the markers do not count towards the limit")
		keys = append(keys, e.Key)
	}
	assert.Equal(t, []string{"a", "b", "c"}, keys)
}

func TestAReplicaCannotShred(t *testing.T) {
	replica, err := kv.New().NewReplica(t.Context(), kv.Config{Bucket: "B"}, []byte("{}"))
	require.NoError(t, err)
	require.NoError(t, replica.Publish())
	assert.ErrorIs(t, replica.Bucket().Shred(t.Context(), "ann"), kv.ErrReplica)
	assert.Zero(t, inside.KV.ShredSource(replica.Bucket()).Marks.Len())
}

// With History 1, only the absence of holes proves that a key is new.
func TestShredLeavesNoHole(t *testing.T) {
	b := apitest.NewBucket(t, kv.New(), kv.Config{Bucket: "B"})
	apitest.Put(t, b, "ann", "bob", "new")
	require.NoError(t, b.Shred(t.Context(), "ann"))
	changes, err := b.RevertAll(t.Context(), ">", 2)
	require.NoError(t, err)
	require.Len(t, changes, 1)
	assert.Equal(t, "new", changes[0].Now.Key)
}

func TestAnEarlierPlanRevivesNoShreddedKey(t *testing.T) {
	ctx := t.Context()
	old := apitest.NewBucket(t, kv.New(), kv.Config{Bucket: "B"})
	apitest.Put(t, old, "ann", "bob")
	b := apitest.NewBucket(t, kv.New(), kv.Config{Bucket: "B"})
	planned, err := b.ChangesFrom(ctx, ">", old)
	require.NoError(t, err)
	text, err := json.Marshal(planned)
	require.NoError(t, err)
	var changes []kv.Change
	require.NoError(t, json.Unmarshal(text, &changes))

	require.NoError(t, b.Shred(ctx, "ann"))
	_, err = b.Write(ctx, changes[0].Revert())
	assert.ErrorIs(t, err, kv.ErrRevisionMismatch)
	_, err = b.Transact(ctx, func(tx *kv.Tx) error { return tx.Write(changes[0].Revert()) })
	assert.ErrorIs(t, err, kv.ErrRevisionMismatch)
	changes, err = b.ChangesFrom(ctx, ">", old)
	require.NoError(t, err)
	require.Len(t, changes, 1)
	_, err = b.Write(ctx, changes[0].Revert())
	assert.NoError(t, err)

	apitest.Put(t, b, "ann")
	changes, err = b.ChangesFrom(ctx, "ann", old)
	require.NoError(t, err)
	require.Len(t, changes, 1, "it is a new key, and not the successor of an expired one")
	assert.Zero(t, changes[0].Before.Revision)
}

func TestMarksOutliveTheirBucket(t *testing.T) {
	apitest.Everywhere(t, func(t *testing.T, db *kv.DB) {
		ctx := t.Context()
		old := apitest.NewBucket(t, kv.New(), kv.Config{Bucket: "B"})
		apitest.Put(t, old, "ann", "bob", "carl")
		time.Sleep(time.Second) // only the time orders a shred and the writes of another bucket
		var export bytes.Buffer
		require.NoError(t, apitest.NewBucket(t, kv.New(), kv.Config{Bucket: "B"}).Export(ctx, &export))

		require.NoError(t, apitest.NewBucket(t, db, kv.Config{Bucket: "B"}).Shred(ctx, "ann"))
		require.NoError(t, db.DeleteBucket(ctx, "B"))
		imported, err := db.Import(ctx, &export)
		require.NoError(t, err)
		require.NoError(t, imported.Shred(ctx, "bob"))
		require.NoError(t, db.DeleteBucket(ctx, "B"))
		names, err := db.BucketNames(ctx)
		require.NoError(t, err)
		assert.Empty(t, names)

		changes, err := apitest.NewBucket(t, db, kv.Config{Bucket: "B"}).ChangesFrom(ctx, ">", old)
		require.NoError(t, err)
		require.Len(t, changes, 1)
		assert.Equal(t, "carl", changes[0].Now.Key)
	})
}

// addMarks makes it look as if the keys from 0 to n-1 had been shredded.
func addMarks(b *kv.Bucket, n int) {
	marks := make([]shred.Marks, n)
	for i := range marks {
		marks[i] = shred.Of(fmt.Sprint(i), shred.Mark{At: 1})
	}
	inside.KV.EngineOf(b).RestoreShreds(&shred.Record{Marks: shred.Union(marks...)})
}

func TestShredBeyondTheLimitChangesNothing(t *testing.T) {
	b := apitest.NewBucket(t, kv.New(), kv.Config{Bucket: "B"})
	apitest.Put(t, b, "ann", "0")
	addMarks(b, shred.MaxMarks)
	before := apitest.Dump(t, b)
	require.ErrorIs(t, b.Shred(t.Context(), "ann"), kv.ErrInvalidOption)
	assert.Equal(t, before, apitest.Dump(t, b))
	assert.NoError(t, b.Shred(t.Context(), "0"), "a repetition adds no mark")
}

// fillAroundSecret writes the key annika among others, in several segments.
func fillAroundSecret(t *testing.T, db *kv.DB, compression bool) *kv.Bucket {
	b := apitest.NewBucket(t, db, kv.Config{Bucket: "B", History: 2, Compression: compression})
	for i := range 60 {
		key, value := fmt.Sprint("other.", i), strings.Repeat("x", 200)
		if i%20 == 19 {
			key, value = "annika", "TOPSECRET"+value
		}
		_, err := b.PutString(t.Context(), key, value, kv.Headers(map[string][]string{"Of": {key}}))
		require.NoError(t, err)
	}
	return b
}

func requireShredded(t *testing.T, db *kv.DB, disk *crashfs.FS) {
	t.Helper()
	requireGone(t, db, disk, "annika")
	requireGone(t, db, disk, "TOPSECRET")
	b, err := db.Bucket(t.Context(), "B")
	require.NoError(t, err)
	others, err := apitest.Listed(b.Entries(t.Context(), "other.*"))
	require.NoError(t, err)
	require.Len(t, others, 57)
}

// repeatShred opens the image of a disk, and completes a shred.
func repeatShred(t *testing.T, image *crashfs.FS) {
	db, err := kv.Open("db", kv.FileSystem(image), kv.SegmentSize(4096), kv.LoadOnDemand())
	require.NoError(t, err)
	b, err := db.Bucket(t.Context(), "B")
	require.NoError(t, err)
	require.NoError(t, b.Shred(t.Context(), "annika"))
	requireShredded(t, db, image)
	require.NoError(t, db.Close())
}

// crashesDuring returns the disk after a kill and after a power cut, before each call that changes it.
func crashesDuring(disk *crashfs.FS, work func()) (images []*crashfs.FS) {
	var mu sync.Mutex
	rng := rand.New(rand.NewPCG(1, 2))
	disk.Before(func(c crashfs.Call) {
		mu.Lock()
		defer mu.Unlock()
		if c.Kind.Changes() {
			images = append(images, disk.Everything(), disk.Mix(rng))
		}
	})
	work()
	synctest.Wait()
	disk.Before(nil)
	return images
}

func TestMarksSurviveACrashDuringADeletion(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := crashfs.New()
		db, err := kv.Open("db", kv.FileSystem(disk))
		require.NoError(t, err)
		defer db.Close()
		require.NoError(t, fillAroundSecret(t, db, false).Shred(t.Context(), "annika"))
		images := crashesDuring(disk, func() {
			require.NoError(t, db.DeleteBucket(t.Context(), "B"))
			apitest.NewBucket(t, db, kv.Config{Bucket: "B"})
			require.NoError(t, db.DeleteBucket(t.Context(), "B"))
		})
		require.NotEmpty(t, images)
		for _, image := range images {
			restarted, err := kv.Open("db", kv.FileSystem(image))
			require.NoError(t, err)
			b, err := restarted.Bucket(t.Context(), "B")
			if err != nil {
				b = apitest.NewBucket(t, restarted, kv.Config{Bucket: "B"})
			}
			assert.Equal(t, 1, inside.KV.ShredSource(b).Marks.Len())
			require.NoError(t, restarted.Close())
		}
	})
}

func TestShredSurvivesACrashAtEachCall(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := crashfs.New()
		db, err := kv.Open("db", kv.FileSystem(disk), kv.SegmentSize(4096), kv.SyncNever())
		require.NoError(t, err)
		b := fillAroundSecret(t, db, false)
		require.NoError(t, db.Sync(t.Context()))
		images := crashesDuring(disk, func() {
			_, err := b.PutString(t.Context(), "annika", strings.Repeat("TOPSECRET, torn", 200))
			require.NoError(t, err)
			require.NoError(t, b.Shred(t.Context(), "annika"))
		})

		cut := disk.Strict()
		for _, f := range cut.Files() {
			data, err := cut.ReadFile(f.Name)
			require.NoError(t, err)
			require.False(t, bytes.Contains(data, []byte("annika")), "a power cut brings %s back", f.Name)
		}
		restarted, err := kv.OpenReadOnly("db", kv.FileSystem(cut))
		require.NoError(t, err)
		marked, err := restarted.Bucket(t.Context(), "B")
		require.NoError(t, err)
		assert.Equal(t, 1, inside.KV.ShredSource(marked).Marks.Len())
		require.NoError(t, restarted.Close())
		require.NoError(t, db.Close())
		require.Greater(t, len(images), 20)
		for i := 0; i < len(images); i += testsize.Scale(5, 1, 1) {
			repeatShred(t, images[i])
		}
	})
}

func TestShredReportsEachFailedCall(t *testing.T) {
	for n, failures := 1, 0; ; n += testsize.Scale(7, 3, 1) {
		isBeyond := false
		synctest.Test(t, func(t *testing.T) {
			disk := crashfs.New()
			db, err := kv.Open("db", kv.FileSystem(disk), kv.SegmentSize(4096))
			require.NoError(t, err)
			b := fillAroundSecret(t, db, n%2 == 0)
			synctest.Wait()
			call := disk.Calls() + n
			disk.Fail(call, syscall.EIO)
			err = b.Shred(t.Context(), "annika")
			isBeyond = disk.Calls() < call
			disk.Fail(call, nil)
			if err == nil {
				requireShredded(t, db, disk)
			} else {
				failures++
			}
			_ = db.Close() // the fault may have stopped the database
			repeatShred(t, disk.Everything())
		})
		if isBeyond {
			assert.Positive(t, failures)
			return
		}
	}
}

// The manifest is larger than any segment.
func TestShredOnAFullDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := crashfs.New()
		disk.SetCapacity(3 << 20)
		db, err := kv.Open("db", kv.FileSystem(disk))
		require.NoError(t, err)
		defer db.Close()
		b := fillAroundSecret(t, db, false)
		addMarks(b, 10_000)
		require.NoError(t, b.Shred(t.Context(), "0"))
		for i := 0; err == nil; i++ {
			_, err = b.Put(t.Context(), fmt.Sprint("filler.", i), make([]byte, 1000))
		}
		require.ErrorIs(t, err, syscall.ENOSPC)
		require.NoError(t, b.Shred(t.Context(), "annika"))
		requireShredded(t, db, disk)

		for i := 0; ; i++ {
			if _, err = b.Put(t.Context(), fmt.Sprint("more.", i), make([]byte, 1000)); err != nil {
				break
			}
		}
		require.ErrorIs(t, err, syscall.ENOSPC)
		require.NoError(t, db.DeleteBucket(t.Context(), "B"), "its marks need space too")
	})
}

func TestShredRewritesOnlyTheSegmentsOfItsKeys(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := crashfs.New()
		db, err := kv.Open("db", kv.FileSystem(disk), kv.SegmentSize(4096))
		require.NoError(t, err)
		defer db.Close()
		b := apitest.NewBucket(t, db, kv.Config{Bucket: "B"})
		_, err = b.PutString(t.Context(), "a", "superseded")
		require.NoError(t, err)
		for i := range 100 {
			_, err = b.Put(t.Context(), fmt.Sprint("filler.", i), make([]byte, 500))
			require.NoError(t, err)
		}
		apitest.Put(t, b, "a", "annika")
		require.NoError(t, b.Shred(t.Context(), "annika"))
		requireGone(t, db, disk, "annika")
		var archive bytes.Buffer
		require.NoError(t, db.Backup(t.Context(), &archive))
		assert.True(t, bytes.Contains(archive.Bytes(), []byte("superseded")))
	})
}

func TestRewritingAfterAPurgeLoadsNoOtherKey(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, disk := t.Context(), crashfs.New()
		db, err := kv.Open("db", kv.FileSystem(disk), kv.SegmentSize(4096))
		require.NoError(t, err)
		fillAroundSecret(t, db, false)
		require.NoError(t, db.Close())
		db, err = kv.Open("db", kv.FileSystem(disk), kv.SegmentSize(4096), kv.LoadOnDemand())
		require.NoError(t, err)
		defer db.Close()
		b, err := db.Bucket(ctx, "B")
		require.NoError(t, err)
		_, err = b.Purge(ctx, "annika")
		require.NoError(t, err)
		require.NoError(t, inside.KV.CompactKeys(ctx, b, "annika", ""))
		assert.True(t, inside.KV.EngineOf(b).IsPartial())
		requireGone(t, db, disk, "TOPSECRET")
		others, err := apitest.Listed(b.Entries(ctx, "other.*"))
		require.NoError(t, err)
		assert.Len(t, others, 57)
	})
}

// The superseded revisions that a shred spares stay dead, and compaction removes them later.
func TestShredSparesGarbageOnlyForAWhile(t *testing.T) {
	for name, later := range map[string]func(t *testing.T, b *kv.Bucket){
		"Compact": func(t *testing.T, b *kv.Bucket) { require.NoError(t, b.Compact(t.Context())) },
		"writes": func(t *testing.T, b *kv.Bucket) {
			for range 1000 {
				apitest.Put(t, b, "filler")
			}
		},
		"shreds": func(t *testing.T, b *kv.Bucket) {
			for range 30 {
				apitest.Put(t, b, "annika", "filler")
				require.NoError(t, b.Shred(t.Context(), "annika"))
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				ctx, disk := t.Context(), crashfs.New()
				db, err := kv.Open("db", kv.FileSystem(disk), kv.SegmentSize(4096))
				require.NoError(t, err)
				defer db.Close()
				b := apitest.NewBucket(t, db, kv.Config{Bucket: "B"})
				revision, err := b.PutString(ctx, "erased", strings.Repeat("garbage", 200))
				require.NoError(t, err)
				_, err = b.Erase(ctx, "erased", revision)
				require.NoError(t, err)
				apitest.Put(t, b, "annika", "bob")
				require.NoError(t, b.Shred(ctx, "annika"))
				requireGone(t, db, disk, "annika")

				restarted, err := kv.OpenReadOnly("db", kv.FileSystem(disk.Strict()))
				require.NoError(t, err)
				defer restarted.Close()
				saved, err := restarted.Bucket(ctx, "B")
				require.NoError(t, err)
				assert.Equal(t, apitest.Dump(t, b), apitest.Dump(t, saved))

				later(t, b)
				synctest.Wait()
				requireGone(t, db, disk, "garbage")
			})
		})
	}
}

// Real files are mapped, and have key tables.
func TestShredDuringAListingLeavesNoFile(t *testing.T) {
	if runtime.GOOS == "windows" {
		t.Skip("Windows cannot remove a mapped file")
	}
	ctx, dir := t.Context(), t.TempDir()
	open := func() *kv.DB {
		db, err := kv.Open(dir, kv.SegmentSize(4096), kv.LoadOnDemand(), kv.SyncNever())
		require.NoError(t, err)
		return db
	}
	db := open()
	fillAroundSecret(t, db, false)
	require.NoError(t, db.Close())
	db = open()
	defer db.Close()
	b, err := db.Bucket(ctx, "B")
	require.NoError(t, err)
	listed := 0
	for e, err := range b.Entries(ctx, ">") {
		require.NoError(t, err)
		assert.Contains(t, string(e.Value), "xxx")
		listed++
		if listed > 1 {
			continue
		}
		require.NoError(t, b.Shred(ctx, "annika"))
		require.NoError(t, filepath.WalkDir(dir, func(path string, _ fs.DirEntry, err error) error {
			data, _ := os.ReadFile(path) // a directory has none
			assert.False(t, bytes.Contains(data, []byte("annika")), path)
			return err
		}))
	}
	assert.Equal(t, 58, listed)
	assert.NoError(t, db.Ping(ctx))
}

// A write is either shredded, or comes after the shred and stays.
func TestShredUnderContinuousWrites(t *testing.T) {
	apitest.Everywhere(t, func(t *testing.T, db *kv.DB) {
		ctx := t.Context()
		b := apitest.NewBucket(t, db, kv.Config{Bucket: "B", History: 64})
		var writer sync.WaitGroup
		writer.Go(func() {
			for i := range 300 {
				_, err := b.PutString(ctx, fmt.Sprint("ann.", i), "v")
				assert.NoError(t, err)
			}
		})
		for range 10 {
			require.NoError(t, b.Shred(ctx, "ann.>"))
		}
		writer.Wait()
		mark, _ := inside.KV.ShredSource(b).Marks.Find("ann.>")
		status, err := b.Status(ctx)
		require.NoError(t, err)
		left, err := apitest.Listed(b.Entries(ctx, ">"))
		require.NoError(t, err)
		assert.Len(t, left, int(status.Newest-mark.Revision))
	})
}

// Each shred spares the dead records of other keys, but not those that another shred must remove.
func TestConcurrentShredsLeaveNoKey(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, disk := t.Context(), crashfs.New()
		db, err := kv.Open("db", kv.FileSystem(disk), kv.SegmentSize(8192), kv.SyncNever())
		require.NoError(t, err)
		defer db.Close()
		b := apitest.NewBucket(t, db, kv.Config{Bucket: "B"})
		var all sync.WaitGroup
		for worker := range 4 {
			all.Go(func() {
				for round := range 20 {
					key := fmt.Sprintf("secret-%d-%02d", worker, round)
					for _, written := range []string{key, "busy", key, "busy"} {
						_, err := b.Put(ctx, written, make([]byte, 50))
						assert.NoError(t, err)
					}
					assert.NoError(t, b.Shred(ctx, key))
					image := disk.Everything()
					for _, f := range image.Files() {
						data, _ := image.ReadFile(f.Name) // a directory has none
						assert.False(t, bytes.Contains(data, []byte(key)), "%s contains %s", f.Name, key)
					}
				}
			})
		}
		all.Wait()
		restarted, err := kv.OpenReadOnly("db", kv.FileSystem(disk.Everything()))
		require.NoError(t, err)
		defer restarted.Close()
		saved, err := restarted.Bucket(ctx, "B")
		require.NoError(t, err)
		assert.Equal(t, apitest.Dump(t, b), apitest.Dump(t, saved))
	})
}

func TestShredOfManyPatterns(t *testing.T) {
	for _, patterns := range [][]string{
		{"a.1", "a.1.x", "b.1.x", "a.1"},
		{"a.1", "*.1.x"},
		{"a.1", "a.1.>", "*.1.x", "c.>"},
	} {
		for _, isListed := range []bool{false, true} { // a listing builds the trees
			b := apitest.NewBucket(t, kv.New(), kv.Config{Bucket: "B", History: 2})
			apitest.Put(t, b, "a.1", "a.1.x", "a.2", "b.1", "b.1.x", "a.1.x", "b.2.x")
			if isListed {
				_, err := apitest.Listed(b.Entries(t.Context(), "a.>"))
				require.NoError(t, err)
			}
			require.NoError(t, b.Shred(t.Context(), patterns...))
			var keys []string
			for key, err := range b.Keys(t.Context(), ">") {
				require.NoError(t, err)
				keys = append(keys, key)
			}
			assert.Equal(t, []string{"a.2", "b.1", "b.2.x"}, keys, patterns)
			status, err := b.Status(t.Context())
			require.NoError(t, err)
			assert.EqualValues(t, 3, status.Values, patterns)
		}
	}
}
