package tests_test

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/internal/testkit/apitest"
	"github.com/revkv/kv/store"
	"github.com/revkv/kv/store/filestore/vfs/crashfs"
	"github.com/revkv/kv/store/memstore"
)

// order returns an order in JSON of at least size bytes, with random identifiers and amounts.
func order(rng *rand.Rand, size int) []byte {
	oneOf := func(words ...string) string { return words[rng.IntN(len(words))] }
	text := fmt.Appendf(nil, `{"id":"%016x","customer":%d,"status":%q,"created":"2026-%02d-%02dT%02d:%02d:00Z","items":[`,
		rng.Uint64(), rng.IntN(1e6), oneOf("open", "paid", "shipped"), 1+rng.IntN(12), 1+rng.IntN(28), rng.IntN(24), rng.IntN(60))
	for len(text) < size {
		name := oneOf("red", "green", "large", "small", "steel", "wooden") + " " + oneOf("chair", "table", "lamp", "shelf", "desk")
		text = fmt.Appendf(text, `{"sku":"SKU-%06d","name":%q,"quantity":%d,"price":%d.%02d,"warehouse":%q},`,
			rng.IntN(1e6), name, 1+rng.IntN(9), rng.IntN(500), rng.IntN(100), oneOf("berlin", "dublin", "lisbon", "oslo"))
	}
	return append(text[:len(text)-1], "]}"...)
}

func statusOf(t testing.TB, b *kv.Bucket) kv.Status {
	t.Helper()
	st, err := b.Status(t.Context())
	require.NoError(t, err)
	return st
}

// hasPlainText reports whether a file of a bucket contains text.
func hasPlainText(t *testing.T, disk *crashfs.FS, text string) bool {
	t.Helper()
	for _, f := range disk.Files() {
		data, err := disk.ReadFile(f.Name)
		require.NoError(t, err)
		if bytes.Contains(data, []byte(text)) {
			return true
		}
	}
	return false
}

var repetitive = strings.Repeat("again and ", 100)

func TestCompressionSavesSpace(t *testing.T) {
	for size, want := range map[int]float64{2000: 0.65, 20_000: 0.42} {
		disk := crashfs.New()
		db := openOn(t, disk)
		b := apitest.NewBucket(t, db, kv.Config{Compression: true})
		rng := rand.New(rand.NewPCG(1, 2))
		for i := range 1_000_000 / size {
			require.NoError(t, errOf(b.Put(t.Context(), fmt.Sprintf("tenant.%03d.order.%010d", i, i), order(rng, size))))
		}
		require.NoError(t, db.Close())
		st := statusOf(t, bucketB(t, openOn(t, disk)))
		ratio := float64(st.DiskSize) / float64(st.Bytes)
		t.Logf("values of %d bytes take %.2f times their size", size, ratio)
		require.LessOrEqual(t, ratio, want)
	}
}

func TestLimitsCountUncompressedBytes(t *testing.T) {
	disk := crashfs.New()
	db := openOn(t, disk)
	size := len(repetitive)
	b := apitest.NewBucket(t, db, kv.Config{Compression: true, MaxValueSize: int32(size), MaxBytes: int64(2*size + 100)})
	revise(t, b, "a", repetitive)
	revise(t, b, "b", repetitive)
	check := func(b *kv.Bucket) {
		require.EqualValues(t, 2*(1+size), statusOf(t, b).Bytes)
		require.ErrorIs(t, errOf(b.PutString(t.Context(), "a", repetitive+"!")), kv.ErrValueTooLarge)
		require.ErrorIs(t, errOf(b.PutString(t.Context(), "c", repetitive)), kv.ErrBucketFull)
		for e, err := range b.Entries(t.Context(), ">", kv.MetaOnly()) {
			require.NoError(t, err)
			require.Equal(t, size, e.Size)
		}
	}
	check(b)
	check(bucketB(t, openOn(t, disk.Everything())))
	require.NoError(t, db.Close())
	check(bucketB(t, openOn(t, disk)))
}

// Every way to create, open and configure a bucket passes the setting to its log.
func TestCompressionReachesTheLog(t *testing.T) {
	on := kv.Config{Bucket: "B", Compression: true}
	off := kv.Config{Bucket: "B"}
	replicate := func(t *testing.T, db *kv.DB, cfg kv.Config, then func(*kv.Replica)) {
		r, err := db.NewReplica(t.Context(), cfg, nil)
		require.NoError(t, err)
		then(r)
		require.NoError(t, r.Apply(&kv.ReplicaPart{Records: []store.Replayed{replicated(7, "k", repetitive)}}))
		require.NoError(t, r.Publish())
		require.NoError(t, r.Close())
	}
	for name, write := range map[string]func(t *testing.T, db *kv.DB, disk *crashfs.FS){
		"create": func(t *testing.T, db *kv.DB, _ *crashfs.FS) {
			revise(t, apitest.NewBucket(t, db, on), "k", repetitive, kv.Headers(map[string][]string{"a": {repetitive[:99]}}))
		},
		"update and compact": func(t *testing.T, db *kv.DB, _ *crashfs.FS) {
			b := apitest.NewBucket(t, db, off)
			revise(t, b, "k", repetitive)
			require.NoError(t, errOf(db.UpdateBucket(t.Context(), on)))
			require.NoError(t, b.Compact(t.Context()))
		},
		"transaction": func(t *testing.T, db *kv.DB, _ *crashfs.FS) {
			require.NoError(t, errOf(apitest.NewBucket(t, db, on).Edit(t.Context(), "k", func(kv.Entry) ([]byte, error) {
				return []byte(repetitive), nil
			})))
		},
		"open": func(t *testing.T, db *kv.DB, disk *crashfs.FS) {
			apitest.NewBucket(t, db, on)
			require.NoError(t, db.Close())
			revise(t, bucketB(t, openOn(t, disk)), "k", repetitive)
		},
		"expiry of an unused bucket": func(t *testing.T, db *kv.DB, disk *crashfs.FS) {
			revise(t, apitest.NewBucket(t, db, on), "short", "lived", kv.KeyTTL(time.Minute))
			require.NoError(t, db.Close())
			db = openOn(t, disk)
			time.Sleep(24 * time.Hour)
			revise(t, bucketB(t, db), "k", repetitive)
		},
		"import": func(t *testing.T, db *kv.DB, _ *crashfs.FS) {
			inMemory := apitest.NewBucket(t, kv.New(), on)
			revise(t, inMemory, "k", repetitive)
			var export bytes.Buffer
			require.NoError(t, inMemory.Export(t.Context(), &export))
			require.NoError(t, errOf(db.Import(t.Context(), &export)))
		},
		"replica": func(t *testing.T, db *kv.DB, _ *crashfs.FS) {
			replicate(t, db, on, func(*kv.Replica) {})
		},
		"configured replica": func(t *testing.T, db *kv.DB, _ *crashfs.FS) {
			replicate(t, db, off, func(r *kv.Replica) { require.NoError(t, r.Configure(on)) })
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				disk := crashfs.New()
				write(t, openOn(t, disk), disk)
				synctest.Wait()
				require.False(t, hasPlainText(t, disk, repetitive))
				for _, opts := range [][]kv.OpenOption{nil, {kv.Live()}} {
					reader, err := kv.OpenReadOnly("db", append(opts, kv.FileSystem(disk))...)
					require.NoError(t, err)
					require.Equal(t, repetitive, valueIn(t, reader, "B"))
					require.True(t, bucketB(t, reader).Config().Compression)
					require.NoError(t, reader.Close())
				}
			})
		})
	}
}

// A live reader keeps its bucket while the writer converts the values, also across a restart.
func TestLiveFollowsConversion(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := crashfs.New()
		db := openOn(t, disk)
		revise(t, apitest.NewBucket(t, db, kv.Config{}), "k", repetitive)
		reader, err := kv.OpenReadOnly("db", kv.FileSystem(disk), kv.Live())
		require.NoError(t, err)
		defer reader.Close()
		followed := bucketB(t, reader)
		for i, on := range []bool{true, false, true, false} {
			if i >= 2 {
				require.NoError(t, db.Close())
				db = openOn(t, disk)
			}
			b, err := db.UpdateBucket(t.Context(), kv.Config{Bucket: "B", Compression: on})
			require.NoError(t, err)
			require.NoError(t, b.Compact(t.Context()))
			synctest.Wait()
			require.Equal(t, !on, hasPlainText(t, disk, repetitive))
			require.Equal(t, apitest.Dump(t, b), apitest.Dump(t, followed))
		}
	})
}

// Writers compress their values before they queue. They may share the memory, and reuse it later.
func TestWritersReuseTheirValues(t *testing.T) {
	db, err := kv.Open("db", kv.FileSystem(crashfs.New()))
	require.NoError(t, err)
	defer db.Close()
	b := apitest.NewBucket(t, db, kv.Config{Compression: true})
	shared := []byte(repetitive)
	var writers sync.WaitGroup
	for w := range 4 {
		writers.Go(func() {
			key := fmt.Sprint("own.", w)
			value := []byte(repetitive)
			for i := range 90 {
				copy(value, fmt.Sprint(w, i))
				var err error
				switch i % 3 {
				case 0:
					_, err = b.Apply(t.Context(), kv.PutOp(key, value), kv.PutOp("shared", shared))
				case 1:
					done := make(chan error, 1)
					b.Submit(t.Context(), kv.PutOp(key, value), func(_ uint64, err error) { done <- err })
					err = <-done
				default: // a transaction does not compress in advance
					_, err = b.Edit(t.Context(), key, func(kv.Entry) ([]byte, error) { return value, nil })
				}
				assert.NoError(t, err)
				e, err := b.Get(t.Context(), key)
				assert.NoError(t, err)
				assert.Equal(t, value, e.Value)
			}
		})
	}
	writers.Wait()
}

// A compressingLog offers to compress values in advance, and records its calls.
type compressingLog struct {
	store.Log
	calls []string
}

func (l *compressingLog) Precompress([]byte)       { l.calls = append(l.calls, "compress") }
func (l *compressingLog) DropPrecompressed([]byte) { l.calls = append(l.calls, "drop") }

func (l *compressingLog) Append(records []store.Record, trim []uint64) error {
	l.calls = append(l.calls, "append")
	return l.Log.Append(records, trim)
}

// A compressingBackend holds one bucket, in a compressingLog.
type compressingBackend struct {
	store.Backend
	log compressingLog
}

func (b *compressingBackend) Create(name string, config []byte) (_ store.Log, err error) {
	b.log.Log, err = b.Backend.Create(name, config)
	return &b.log, err
}

// Appends are serialized, so a writer compresses its value first. The log recognizes the value by
// its memory, and must forget it before the caller can reuse that memory.
func TestValueIsCompressedBeforeItsAppendAndDroppedAfterIt(t *testing.T) {
	for name, write := range map[string]func(*kv.Bucket, kv.Op, func(uint64, error)){
		"Write":  func(b *kv.Bucket, op kv.Op, done func(uint64, error)) { done(b.Write(t.Context(), op)) },
		"Submit": func(b *kv.Bucket, op kv.Op, done func(uint64, error)) { b.Submit(t.Context(), op, done) },
	} {
		t.Run(name, func(t *testing.T) {
			backend := &compressingBackend{Backend: memstore.New()}
			db, err := kv.OpenBackend(backend)
			require.NoError(t, err)
			defer db.Close()
			b := apitest.NewBucket(t, db, kv.Config{Compression: true})
			result := make(chan error, 1)
			write(b, kv.PutOp("k", []byte(repetitive)), func(_ uint64, err error) {
				assert.Equal(t, []string{"compress", "append", "drop"}, backend.log.calls)
				result <- err
			})
			require.NoError(t, <-result)
		})
	}
}

// BenchmarkCompression measures the cost of compression for JSON. With several processors, the
// parallel Put shows that writers do not wait for each other's compression.
func BenchmarkCompression(b *testing.B) {
	const keys = 1000
	for _, size := range []int{200, 2000, 20_000} {
		rng := rand.New(rand.NewPCG(1, 2))
		var names []string
		var values [][]byte
		for i := range keys {
			names = append(names, fmt.Sprint("order.", i))
			values = append(values, order(rng, size))
		}
		for _, on := range []bool{false, true} {
			run := func(op string, do func(bucket *kv.Bucket, i int) error) {
				b.Run(fmt.Sprintf("size=%d/compression=%t/%s", size, on, op), func(b *testing.B) {
					db, err := kv.Open(b.TempDir(), kv.SyncNever())
					require.NoError(b, err)
					defer db.Close()
					bucket := apitest.NewBucket(b, db, kv.Config{Compression: on})
					for i := range keys {
						require.NoError(b, errOf(bucket.Put(b.Context(), names[i], values[i])))
					}
					b.ReportAllocs()
					b.ResetTimer()
					b.RunParallel(func(pb *testing.PB) {
						for pb.Next() {
							if err := do(bucket, rand.IntN(keys)); err != nil {
								b.Error(err)
							}
						}
					})
					b.StopTimer()
				})
			}
			run("Put", func(bucket *kv.Bucket, i int) error { return errOf(bucket.Put(b.Context(), names[i], values[i])) })
			run("Get", func(bucket *kv.Bucket, i int) error { return errOf(bucket.Get(b.Context(), names[i])) })
		}
	}
}
