package filestore_test

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"syscall"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/internal/disk/format"
	"github.com/revkv/kv/store"
	"github.com/revkv/kv/store/filestore"
	"github.com/revkv/kv/store/filestore/vfs/crashfs"
)

// setCompression changes the setting of a log, as package kv does.
func setCompression(log store.Log, on bool) {
	log.(interface{ SetCompression(on bool) }).SetCompression(on)
}

// compress changes the setting, also for the time after a reopen.
func (b *bucket) compress(on bool) {
	b.compression = &on
	setCompression(b.ValueReader, on)
}

// putNoise appends a record whose value cannot be compressed.
func (b *bucket) putNoise(size int) {
	b.Helper()
	rec := b.record(size)
	_, _ = rand.NewChaCha8([32]byte{byte(rec.Revision)}).Read(rec.Value)
	require.NoError(b, b.try([]store.Record{rec}))
}

// A census counts the records in the listed segments of a bucket, including trimmed ones.
type census struct {
	raw, compressed int
	versions        []byte // of the segments, without repetitions
}

func takeCensus(t testing.TB, disk *crashfs.FS, dir string) (c census) {
	t.Helper()
	dir += "/1-b/"
	m := must(format.ParseManifest("manifest", must(disk.ReadFile(dir+format.ManifestName))))
	for _, listed := range m.Segments {
		file := dir + format.SegmentName(listed.Number)
		x := &sound{disk: disk}
		x.locate(t, file)
		for _, p := range x.places {
			if p.compressed {
				require.True(t, listed.Compressed, "%s has a compressed record", file)
				c.compressed++
			} else {
				c.raw++
			}
		}
		const versionOffset = 8
		c.versions = append(c.versions, must(disk.ReadFile(file))[versionOffset])
	}
	slices.Sort(c.versions)
	c.versions = slices.Compact(c.versions)
	return c
}

// onCrashFS runs a test with a new bucket on a simulated disk.
func onCrashFS(t *testing.T, opts filestore.Options, test func(b *bucket, disk *crashfs.FS)) {
	synctest.Test(t, func(t *testing.T) {
		disk := crashfs.New()
		opts.FS = disk
		test(newBucket(t, opts), disk)
	})
}

func (b *bucket) compact() {
	b.Helper()
	require.NoError(b, b.compacter().Compact(b.Context()))
	synctest.Wait()
	b.check()
}

func TestOnlyCompressedRecordsNeedVersion3(t *testing.T) {
	onCrashFS(t, filestore.Options{SegmentSize: 1 << 20}, func(b *bucket, disk *crashfs.FS) {
		b.compress(true)
		b.put(10)
		b.putNoise(1000)
		require.Equal(b, census{raw: 2, versions: []byte{1}}, takeCensus(b, disk, "db"))

		b.put(1000)
		b.put(10)
		require.Equal(b, census{raw: 3, compressed: 1, versions: []byte{1, 3}}, takeCensus(b, disk, "db"))

		require.NoError(b, b.try(nil, 3))
		b.compact()
		b.put(10)
		require.Equal(b, census{raw: 4, versions: []byte{1}}, takeCensus(b, disk, "db"))
	})
}

// Values of both kinds in turn must not start a segment each. A rotation can start two: one for an
// uncompressed value, and one for the compressed value after it.
func TestMixedValuesFillTheirSegments(t *testing.T) {
	onCrashFS(t, filestore.Options{SegmentSize: 8 * 20_000}, func(b *bucket, disk *crashfs.FS) {
		b.compress(true)
		for range 50 {
			b.put(1000)
			b.putNoise(1000)
		}
		require.NoError(b, b.backend.Close())
		require.LessOrEqual(b, len(segments(b, disk, "db")), 2*5)
	})
}

func TestCompactConvertsEverything(t *testing.T) {
	for _, restart := range []bool{false, true} {
		onCrashFS(t, filestore.Options{SegmentSize: 32 << 10}, func(b *bucket, disk *crashfs.FS) {
			b.compress(false)
			b.overwrite(30, 30, 500)
			b.putNoise(500)
			convert := func(on bool) census {
				b.compress(on)
				if restart {
					b.reopen()
				}
				b.compact()
				require.Equal(b, b.directorySize(), b.compacter().Size())
				return takeCensus(b, disk, "db")
			}
			got := convert(true)
			require.Equal(b, []int{1, 30}, []int{got.raw, got.compressed})

			b.compress(false) // an uncompressed value in a segment of version 3
			b.put(500)
			got = convert(true)
			require.Equal(b, []int{1, 31}, []int{got.raw, got.compressed})

			b.put(500)
			require.Equal(b, census{raw: 33, versions: []byte{1}}, convert(false))
			b.reopen()
		})
	}
}

func TestCompactDoesNotRewriteConvertedSegments(t *testing.T) {
	for _, on := range []bool{false, true} {
		onCrashFS(t, filestore.Options{SegmentSize: 64 << 10}, func(b *bucket, disk *crashfs.FS) {
			b.compress(on)
			for range 10 {
				b.putNoise(1000)
			}
			for range 5 {
				b.put(1000)
				b.putNoise(1000)
			}
			b.reopen()
			before := segments(b, disk, "db")
			b.compact()
			require.Equal(b, before, segments(b, disk, "db"))

			calls := disk.Calls()
			require.NoError(b, b.compacter().Compact(b.Context()))
			require.Less(b, disk.Calls()-calls, len(before), "the segments are read only once")
		})
	}
}

func TestBackgroundCompactionConverts(t *testing.T) {
	for _, on := range []bool{false, true} {
		onCrashFS(t, filestore.Options{SegmentSize: 32 << 10}, func(b *bucket, disk *crashfs.FS) {
			b.compress(!on)
			b.overwrite(40, 40, 500)
			b.reopen()
			b.compress(on)
			for revision := range uint64(40) {
				if revision%4 != 0 {
					require.NoError(b, b.try(nil, revision+1))
				}
			}
			b.putNoise(5000) // a rotation makes compaction look for work
			synctest.Wait()
			got := takeCensus(b, disk, "db")
			if on {
				require.NotZero(b, got.compressed)
			} else {
				require.Greater(b, got.raw, 1)
			}
			b.reopen()
		})
	}
}

// However well values compress, and however their segments were merged, they fit when they expand.
func TestDecompressedSegmentsKeepTheirLimit(t *testing.T) {
	const segmentSize = 64 << 10
	onCrashFS(t, filestore.Options{SegmentSize: segmentSize}, func(b *bucket, disk *crashfs.FS) {
		b.compress(true)
		for i := range 300 {
			b.put(4000)
			if i%20 == 0 {
				b.reopen()
			}
		}
		b.compact()
		require.Less(b, b.directorySize(), int64(300*4000/10))
		b.compress(false)
		b.compact()
		require.Zero(b, takeCensus(b, disk, "db").compressed)
		require.LessOrEqual(b, slices.Max(slices.Collect(maps.Values(segments(b, disk, "db")))), int64(segmentSize))
	})
}

// Garbage is counted in compressed bytes, so it stays in proportion to the files.
func TestCompressedGarbageIsBounded(t *testing.T) {
	onCrashFS(t, filestore.Options{SegmentSize: 64 << 10}, func(b *bucket, disk *crashfs.FS) {
		b.compress(true)
		b.overwrite(1000, 1000, 500)
		b.reopen()
		live := b.directorySize()
		rng := rand.New(rand.NewPCG(1, 2))
		for range 40 {
			b.replace(rng, 100, 500)
			synctest.Wait()
			require.Less(b, b.directorySize(), 2*live)
		}
		b.reopen()
	})
}

// If the values do not fit without compression, Compact says so, and still frees space.
func TestDecompressionOnFullDisk(t *testing.T) {
	for name, limit := range fullDisks {
		t.Run(name, func(t *testing.T) {
			onCrashFS(t, filestore.Options{SegmentSize: 32 << 10}, func(b *bucket, disk *crashfs.FS) {
				limit(disk)
				b.compress(true)
				b.overwrite(300, 300, 2000)
				rec := b.record(0)
				rec.Key = secret
				require.NoError(b, b.try([]store.Record{rec}))
				b.put(2000, rec.Revision)

				b.compress(false)
				err := b.compacter().Compact(b.Context())
				require.True(b, isFull(err), "%v", err)
				require.Empty(b, filesWithSecret(t, disk))
				b.check()

				for _, revision := range slices.Sorted(maps.Keys(b.want))[20:] {
					require.NoError(b, b.try(nil, revision))
				}
				_ = b.compacter().Compact(b.Context()) // it may run out of space before it has freed it
				b.compact()
				require.Equal(b, census{raw: 20, versions: []byte{1}}, takeCensus(b, disk, "db"))
				b.put(2000)
				b.reopen()
			})
		})
	}
}

// Recovery runs before the log learns its setting, and must not need more space.
func TestRecoveryKeepsValuesCompressed(t *testing.T) {
	onCrashFS(t, filestore.Options{SegmentSize: 1 << 20}, func(b *bucket, disk *crashfs.FS) {
		b.compress(true)
		b.overwrite(5, 5, 1000)
		crashed := disk.Everything()
		require.Len(b, mustRead(b, "db", filestore.Options{FS: crashed})["b"].Records, 5)
		require.Equal(b, census{compressed: 5, versions: []byte{3}}, takeCensus(b, crashed, "db"))
	})
}

func TestCopiesKeepTheFormOfEachValue(t *testing.T) {
	onCrashFS(t, filestore.Options{SegmentSize: 1 << 20}, func(b *bucket, disk *crashfs.FS) {
		for i := range 9 {
			b.compress(i%3 == 0)
			b.put(1000)
		}
		want := census{raw: 6, compressed: 3, versions: []byte{3}}
		restored := crashfs.New()
		require.NoError(b, restore(b, restored, backup(b, b.backend)))
		require.Equal(b, want, takeCensus(b, restored, "db"))
		checkTools(b, restored)
		require.Equal(b, want, takeCensus(b, restored, "repaired"))
	})
}

// A conversion that a crash or a fault interrupts loses nothing, and the next one completes it.
func TestInterruptedConversion(t *testing.T) {
	t.Parallel()
	faults := map[string]func(disk *crashfs.FS, call int){
		"crash":  (*crashfs.FS).StopAt,
		"EIO":    func(disk *crashfs.FS, call int) { disk.Fail(call, syscall.EIO) },
		"ENOSPC": func(disk *crashfs.FS, call int) { disk.Fail(call, syscall.ENOSPC) },
	}
	for name, fault := range faults {
		for _, on := range []bool{false, true} {
			t.Run(fmt.Sprintf("%s/compression=%t", name, on), func(t *testing.T) {
				for n, reached := 1, true; reached; n += stride(3) {
					onCrashFS(t, filestore.Options{SegmentSize: 32 << 10}, func(b *bucket, disk *crashfs.FS) {
						b.compress(!on)
						b.overwrite(20, 20, 500)
						synctest.Wait()
						b.compress(on)
						call := disk.Calls() + n
						fault(disk, call)
						err := b.compacter().Compact(b.Context())
						synctest.Wait()
						reached = disk.Calls() >= call || err != nil
						if err == nil {
							requireConverted(b, disk.Strict())
						}
						for _, image := range []*crashfs.FS{disk.Strict(), disk.Mix(rand.New(rand.NewPCG(1, uint64(n))))} {
							after := *b
							after.opts.FS = image
							after.open()
							after.compact()
							requireConverted(b, image)
							require.NoError(b, after.backend.Close())
						}
					})
				}
			})
		}
	}
}

func requireConverted(b *bucket, disk *crashfs.FS) {
	b.Helper()
	got := takeCensus(b, disk, "db")
	if *b.compression {
		require.Equal(b, []int{0, len(b.want)}, []int{got.raw, got.compressed})
	} else {
		require.Equal(b, census{raw: len(b.want), versions: []byte{1}}, got)
	}
}

// requireVersion3IsNeeded checks that each listed segment of version 3 has a compressed record.
func requireVersion3IsNeeded(t testing.TB, disk *crashfs.FS) {
	t.Helper()
	const dir = "db/1-b/"
	m := must(format.ParseManifest("manifest", must(disk.ReadFile(dir+format.ManifestName))))
	for _, listed := range m.Segments {
		x := &sound{disk: disk}
		x.locate(t, dir+format.SegmentName(listed.Number))
		needed := false
		for _, p := range x.places {
			needed = needed || p.compressed
		}
		require.Equal(t, needed, listed.Compressed, "segment %d", listed.Number)
	}
}

// fillWithNoise writes one compressed record, and incompressible ones until a rotation.
func fillWithNoise(b *bucket) {
	b.compress(true)
	b.put(1000)
	for range 30 {
		b.putNoise(1000)
	}
}

func TestVersion3IsNotInherited(t *testing.T) {
	onCrashFS(t, filestore.Options{SegmentSize: 8 * 20_000}, func(b *bucket, disk *crashfs.FS) {
		fillWithNoise(b)
		require.NoError(b, b.backend.Close())
		requireVersion3IsNeeded(b, disk)
	})
}

func TestVersion3GoesWithItsLastRecord(t *testing.T) {
	onCrashFS(t, filestore.Options{SegmentSize: 8 * 20_000}, func(b *bucket, disk *crashfs.FS) {
		fillWithNoise(b)
		require.NoError(b, b.try(nil, 1))
		b.compact()
		require.NoError(b, b.backend.Close())
		require.Equal(b, census{raw: 30, versions: []byte{1}}, takeCensus(b, disk, "db"))
	})
}
