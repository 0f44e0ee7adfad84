package journal

import (
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/store/filestore/vfs/crashfs"
)

func TestBusyBucketsShareFsyncs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := start(t)
		s.fillJournal()
		var fsyncs atomic.Uint64
		s.before(func(c crashfs.Call) {
			if c.Kind == crashfs.Sync && (strings.HasSuffix(c.Name, ".seg") || isOfJournal(c)) {
				fsyncs.Add(1)
			}
		})
		before := s.db.Metrics()
		const writes = 50
		require.NoError(t, s.write(writes, 0))
		time.Sleep(10 * fsync) // for a segment that is being prepared
		require.Less(t, fsyncs.Load(), uint64(writes*buckets/2))

		after := s.db.Metrics()
		require.EqualValues(t, fsyncs.Load(), after.Fsyncs.Count-before.Fsyncs.Count)
		values := 2 * writes * buckets * len(valueOf(0, 0))
		require.Greater(t, after.BytesWritten-before.BytesWritten, uint64(2*values), "each value is written twice")
	})
}

func TestJournalIsOnlyForManySyncedBuckets(t *testing.T) {
	large := make([]byte, 100<<10)
	for name, c := range map[string]struct {
		buckets int
		value   []byte
		policy  kv.OpenOption
	}{
		"one bucket":    {1, nil, kv.SyncAlways()},
		"three buckets": {3, nil, kv.SyncAlways()},
		"large values":  {buckets, large, kv.SyncAlways()},
		"SyncEvery":     {buckets, nil, kv.SyncEvery(fsync)},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := start(t, c.policy)
				s.before(func(c crashfs.Call) { assert.False(t, isOfJournal(c), "%v", c) })
				var writers sync.WaitGroup
				for i := range 2 * buckets {
					writers.Go(func() {
						for range 5 {
							_, err := s.buckets[i%c.buckets].Put(t.Context(), "k", c.value)
							assert.NoError(t, err)
						}
					})
				}
				writers.Wait()
				require.NoError(t, s.db.Close())
			})
		})
	}
}

func TestIdleOrClosedDirectoryHasNoJournal(t *testing.T) {
	for name, end := range map[string]func(*service){
		"idle":   func(*service) { time.Sleep(1100 * time.Millisecond) },
		"closed": func(s *service) { require.NoError(s.t, s.db.Close()) },
		"one busy bucket": func(s *service) {
			for range 110 {
				require.NoError(s.t, s.put(0))
				time.Sleep(10 * time.Millisecond)
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := start(t)
				s.fillJournal()
				end(s)
				require.False(t, hasJournal(s.disk))
				require.False(t, hasJournal(s.disk.Strict()))
				s.kill().strict().mustRead(t, kv.OpenReadOnly)
			})
		})
	}
}

// Expired values must not stay in the journal of a busy database.
func TestBusyJournalIsReplaced(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := start(t)
		s.fillJournal()
		old := valueOf(3, len(s.writes[3])-recent)
		for range 36 {
			time.Sleep(300 * time.Millisecond)
			require.NoError(t, s.write(3, 0))
		}
		data, _ := s.disk.ReadFile(journal) // a checkpoint may have removed it
		require.NotContains(t, string(data), string(old))
	})
}

func TestJournalTakesLittleOfASmallDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const capacity = 4 << 20
		s := &service{t: t, disk: crashfs.New()}
		s.disk.SetCapacity(capacity)
		s.open()
		var largest int
		for range 30 {
			require.NoError(t, s.write(5, 0))
			data, _ := s.disk.ReadFile(journal) // a checkpoint may have removed it
			largest = max(largest, len(data))
		}
		require.Positive(t, largest)
		require.Less(t, largest, capacity/25)
	})
}

func TestDiskSizeIncludesTheJournal(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := start(t)
		s.fillJournal()
		time.Sleep(10 * fsync) // for a segment that is being prepared
		diskSize := func(db *kv.DB) (total int64) {
			for _, own := range s.buckets {
				b, err := db.Bucket(t.Context(), own.Name())
				require.NoError(t, err)
				status, err := b.Status(t.Context())
				require.NoError(t, err)
				total += status.DiskSize
			}
			return total
		}
		reader, err := kv.OpenReadOnly(dir, kv.FileSystem(s.disk))
		require.NoError(t, err)
		defer reader.Close()
		data, err := s.disk.ReadFile(journal)
		require.NoError(t, err)
		busy, read := diskSize(s.db), diskSize(reader)
		time.Sleep(2 * time.Second)
		require.InDelta(t, len(data), busy-diskSize(s.db), buckets)
		require.InDelta(t, busy, read, buckets)
	})
}
