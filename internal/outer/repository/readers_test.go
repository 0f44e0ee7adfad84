package repository

import (
	"context"
	"errors"
	"io"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/store"
	"github.com/revkv/kv/store/filestore/vfs"
	"github.com/revkv/kv/store/filestore/vfs/crashfs"
)

// sketchReaders are all ways to read the repository of sketchTwoChains.
var sketchReaders = map[string]func(context.Context, vfs.FS) (result any, err error){
	"Verify": func(ctx context.Context, fsys vfs.FS) (any, error) { return verify(ctx, fsys, repoDir, nil, nil) },
	"Open": func(ctx context.Context, fsys vfs.FS) (any, error) {
		p, err := open(ctx, fsys, repoDir, nil, newest, nil)
		if err != nil {
			return nil, err
		}
		archive, err := io.ReadAll(p)
		return archive, errors.Join(err, p.Close())
	},
	"Newest": func(ctx context.Context, fsys vfs.FS) (any, error) {
		return readNewest(ctx, fsys, repoDir, nil)
	},
	"ListWrites": func(ctx context.Context, fsys vfs.FS) (any, error) {
		var values []string
		coverage, err := listWrites(ctx, fsys, repoDir, nil, Query{Bucket: "shop", Wants: anyKey}, func(w *Write) error {
			values = append(values, string(w.Value))
			return nil
		})
		return []any{values, coverage}, err
	},
	"Timeline": func(ctx context.Context, fsys vfs.FS) (any, error) {
		timeline, err := readTimeline(ctx, fsys, repoDir, nil)
		if err != nil {
			return nil, err
		}
		samples, err := timeline.Sample(ctx, "shop", []int{1, 3})
		if err != nil {
			return nil, err
		}
		recreations, err := timeline.Recreations(ctx, "shop", samples)
		return []any{samples, recreations, timeline.Damage}, err
	},
}

// sketchTwoChains has small and large points, a restored bucket and a long trailer.
func sketchTwoChains(t *testing.T) *repoSketch {
	s := newSketch(t)
	s.full(1, withShop(largePut(1, "a")))
	s.next(2, withWrites("shop", putOf(2, "b")))
	s.full(3, withShop(largePut(1, "a")))
	s.next(4, withWrites("shop", putOf(2, "c")), withStale(Stale{Bucket: "other", Reason: strings.Repeat("x", tailLen)}))
	return s
}

// disturbEachCall runs read on an image of the disk once for each of its calls, and runs disturb
// before that call. Files are read concurrently, so the calls are counted for each file.
func (s *repoSketch) disturbEachCall(disturb func(*crashfs.FS, crashfs.Call), read func(*crashfs.FS)) {
	run := func(name string, n int) map[string]int {
		var mu sync.Mutex
		calls := map[string]int{}
		disk := s.disk.Everything()
		disk.Before(func(c crashfs.Call) {
			mu.Lock()
			calls[c.Name]++
			isDue := c.Name == name && calls[name] == n
			mu.Unlock()
			if isDue {
				s.Log("disturbing call", c)
				disturb(disk, c)
			}
		})
		read(disk)
		require.Empty(s, disk.Unclosed())
		return calls
	}
	for name, calls := range run("", 0) {
		for i := range calls {
			run(name, i+1)
		}
	}
}

func TestAFailedReadIsNeitherCorruptionNorAWrongResult(t *testing.T) {
	for name, read := range sketchReaders {
		t.Run(name, func(t *testing.T) {
			s := sketchTwoChains(t)
			want, err := read(t.Context(), s.disk)
			require.NoError(t, err)
			fail := func(disk *crashfs.FS, c crashfs.Call) { disk.Fail(c.N, syscall.EIO) }
			s.disturbEachCall(fail, func(disk *crashfs.FS) {
				got, err := read(t.Context(), disk)
				if err == nil {
					require.Equal(t, want, got)
					return
				}
				require.ErrorIs(t, err, syscall.EIO)
				require.NotErrorIs(t, err, store.ErrCorrupt)
			})
		})
	}
}

func TestACancelledReaderReturnsNoPartialResult(t *testing.T) {
	for name, read := range sketchReaders {
		t.Run(name, func(t *testing.T) {
			s := sketchTwoChains(t)
			want, err := read(t.Context(), s.disk)
			require.NoError(t, err)
			var cancelReader context.CancelFunc
			interrupt := func(disk *crashfs.FS, _ crashfs.Call) {
				cancelReader()
				disk.Before(func(c crashfs.Call) { assert.NotEqual(t, crashfs.List, c.Kind, "after the cancellation") })
			}
			s.disturbEachCall(interrupt, func(disk *crashfs.FS) {
				ctx, cancel := context.WithCancel(t.Context())
				defer cancel()
				cancelReader = cancel
				got, err := read(ctx, disk)
				if err == nil {
					require.Equal(t, want, got)
					return
				}
				require.ErrorIs(t, err, context.Canceled)
			})
		})
	}
}

func TestAChainThatIsPrunedDuringAReadIsNotCorrupt(t *testing.T) {
	s := sketchTwoChains(t)
	dir := filepath.Dir(s.paths[0])
	begin := func(disk *crashfs.FS, _ crashfs.Call) {
		assert.NoError(t, disk.Rename(s.paths[0], filepath.Join(dir, prunedName)))
	}
	finish := func(disk *crashfs.FS, _ crashfs.Call) {
		for _, path := range []string{s.paths[0], s.paths[1], dir} {
			assert.NoError(t, disk.Remove(path))
		}
	}
	for _, prune := range []func(*crashfs.FS, crashfs.Call){begin, finish} {
		s.disturbEachCall(prune, func(disk *crashfs.FS) {
			r, err := verify(t.Context(), disk, repoDir, nil, nil)
			require.NoError(t, err)
			require.Empty(t, r.Damage)
			require.Len(t, r.Spans, 1)
			require.Equal(t, unix(4), r.Spans[0].To)
		})
		s.disturbEachCall(prune, func(disk *crashfs.FS) {
			c, err := listWrites(t.Context(), disk, repoDir, nil, Query{Bucket: "shop", Wants: anyKey}, func(*Write) error { return nil })
			require.NoError(t, err)
			require.Empty(t, c.Damage)
			require.Equal(t, unix(4), c.Last)
		})
	}
}

func TestReadersReportTheirProgressInPoints(t *testing.T) {
	s := sketchTwoChains(t)
	var reports [][2]int64
	progress := func(done, total int64) { reports = append(reports, [2]int64{done, total}) }
	all := [][2]int64{{1, 4}, {2, 4}, {3, 4}, {4, 4}}

	_, err := verify(t.Context(), s.disk, repoDir, nil, progress)
	require.NoError(t, err)
	require.Equal(t, all, reports)

	reports = nil
	s.writes(Query{Progress: progress})
	require.Equal(t, all, reports)

	reports = nil
	p, err := open(t.Context(), s.disk, repoDir, nil, newest, progress)
	require.NoError(t, err)
	require.NoError(t, p.Close())
	require.Equal(t, [][2]int64{{1, 2}, {2, 2}}, reports)
}

// Without these steps, a Writer would take a slow target for one that hangs.
func TestEachListedChainAndCheckedPieceIsAStep(t *testing.T) {
	s := sketchTwoChains(t)
	steps := 0
	step := func() { steps++ }
	chains, err := findChains(s.disk, repoDir)
	require.NoError(t, err)
	_, err = lister{step: step}.listAll(t.Context(), chains)
	require.NoError(t, err)
	require.Equal(t, len(chains), steps)

	steps = 0
	p, err := s.chain.readFullCopy()
	require.NoError(t, err)
	require.NoError(t, s.chain.checkPieces(t.Context(), p, step))
	require.Equal(t, len(p.changes[0].pieces), steps)
}
