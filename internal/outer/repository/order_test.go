package repository

import (
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/internal/testkit/testsize"
	"github.com/revkv/kv/store/filestore/vfs/crashfs"
)

// upload copies the points of the repository to a remote, and removes none there.
func (f *fixture) upload(remote *crashfs.FS) {
	for _, c := range f.chains() {
		points, err := c.points()
		require.NoError(f, err)
		for _, e := range points {
			data, err := f.target.ReadFile(c.path(e))
			require.NoError(f, err)
			for _, dir := range []string{repoDir, c.dir} {
				if err := remote.MakeDir(dir); !errors.Is(err, fs.ErrExist) {
					require.NoError(f, err)
				}
			}
			require.NoError(f, remote.WriteFile(c.path(e), data))
		}
	}
}

// useTarget continues the backup on another disk.
func (f *fixture) useTarget(target *crashfs.FS) {
	f.target = target
	f.restartWriter()
}

// setClock makes the wall clock of the Writers wrong by an offset.
func (f *fixture) setClock(offset time.Duration) {
	f.opts.wallClock = func() time.Time { return time.Now().Add(offset) }
	f.w.wallClock = f.opts.wallClock
}

// saveChain saves a new chain with a point for each price, and returns the time of the last one.
func (f *fixture) saveChain(prices ...string) (last time.Time) {
	f.w.intact = false
	for _, price := range prices {
		f.put("shop", "tea", price)
		last = f.save().Time
	}
	return last
}

// forgetAncestries makes the chains look like those of the releases that recorded none.
func (f *fixture) forgetAncestries() {
	for _, c := range f.chains() {
		f.forgetAncestry(c)
	}
}

func (f *fixture) forgetAncestry(c chain) {
	p, err := c.readFullCopy()
	require.NoError(f, err)
	data, err := f.target.ReadFile(p.path)
	require.NoError(f, err)
	p.ancestry = ancestry{}
	encoded, err := p.encode()
	require.NoError(f, err)
	require.NoError(f, f.target.WriteFile(p.path, append(data[:p.dataSize()], encoded...)))
}

func (f *fixture) removeChain(c chain) {
	for _, name := range filesOf(f.target, filepath.Base(c.dir)) {
		require.NoError(f, f.target.Remove(name))
	}
	require.NoError(f, f.target.Remove(c.dir))
}

// A mergedHistory uploads the repositories of one database to one remote.
type mergedHistory struct {
	*fixture
	rng                           *rand.Rand
	remote                        *crashfs.FS
	wrongClocks, newDisks, forked bool // what can happen

	price  int
	latest time.Time     // of the point that was saved last
	copies []*crashfs.FS // earlier states of the target
}

// The newest point of a remote is the one that was saved last. Only a wrong clock together with a new
// repository may put it in doubt. A backup that continues the remote keeps that point.
func TestMergedCopiesOfRandomHistories(t *testing.T) {
	kinds := []struct{ wrongClocks, newDisks, forked, withoutAncestries bool }{
		{newDisks: true}, {newDisks: true, withoutAncestries: true},
		{newDisks: true, forked: true}, {newDisks: true, forked: true, withoutAncestries: true},
		{wrongClocks: true}, {wrongClocks: true, withoutAncestries: true},
		{wrongClocks: true, newDisks: true},
	}
	for seed := range testsize.Scale(1, 5, 500) * len(kinds) {
		kind := kinds[seed%len(kinds)]
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			inProcess(t, func(f *fixture) {
				h := &mergedHistory{fixture: f, rng: rand.New(rand.NewPCG(uint64(seed), 0)), remote: crashfs.New(),
					wrongClocks: kind.wrongClocks, newDisks: kind.newDisks, forked: kind.forked}
				for range 5 + h.rng.IntN(30) {
					h.step()
				}
				h.savePrice()
				h.upload(h.remote)
				h.useTarget(h.remote)
				if kind.withoutAncestries {
					h.forgetAncestries()
				}
				// With gaps and no ancestries, a clock that was set back looks like another repository.
				h.check(kind.wrongClocks && (kind.newDisks || kind.withoutAncestries))
			})
		})
	}
}

func (h *mergedHistory) savePrice() {
	h.price++
	h.put("shop", "tea", fmt.Sprint(h.price))
	h.latest = h.save().Time
}

func (h *mergedHistory) step() {
	switch n := h.rng.IntN(12); {
	case n < 2:
		h.w.intact = false
	case n < 4:
		time.Sleep(h.opts.Keep)
	case n < 5 && h.wrongClocks:
		h.setClock(time.Duration(h.rng.Int64N(int64(100*time.Hour))) - 50*time.Hour)
	case n < 6 && h.newDisks:
		h.useTarget(crashfs.New())
	case n < 8 && h.forked && len(h.copies) > 0:
		h.useTarget(h.copies[h.rng.IntN(len(h.copies))].Everything())
	}
	h.savePrice()
	h.copies = append(h.copies, h.target.Everything())
	if h.rng.IntN(3) == 0 {
		h.upload(h.remote)
	}
}

func (h *mergedHistory) check(mayDoubt bool) {
	want, at := fmt.Sprint(h.price), h.latest
	report := h.report()
	if report.Doubt != nil {
		require.True(h, mayDoubt, report.Doubt)
		require.Equal(h, report.Doubt.Error(), h.value(newest, "shop", "tea"))
	} else {
		require.Equal(h, want, h.value(newest, "shop", "tea"))
		require.True(h, at.Equal(report.Newest))
	}
	for range 3 {
		h.w.intact = false
		time.Sleep(h.opts.Keep / 4)
		h.savePrice()
		require.Equal(h, want, h.value(at, "shop", "tea"))
	}
}

// mergeTwo leaves a target with the end of an old repository, whose numbers follow those of a new one.
func (f *fixture) mergeTwo(between func()) (oldEnd, newEnd time.Time) {
	remote := crashfs.New()
	f.saveChain("old1", "old2")
	oldEnd = f.saveChain("old3", "old4")
	f.removeChain(f.chains()[0])
	f.upload(remote)
	f.useTarget(crashfs.New())
	between()
	newEnd = f.saveChain("new1", "new2")
	f.upload(remote)
	f.useTarget(remote)
	return oldEnd, newEnd
}

func TestAdjoiningNumbersOfTwoRepositories(t *testing.T) {
	for _, withoutAncestries := range []bool{false, true} {
		inProcess(t, func(f *fixture) {
			oldEnd, newEnd := f.mergeTwo(func() {})
			if withoutAncestries {
				f.forgetAncestries()
			}
			assert.Equal(f, "new2", f.value(newest, "shop", "tea"))
			report := f.report()
			assert.True(f, newEnd.Equal(report.Newest) && oldEnd.Equal(report.Rival))
			assert.Empty(f, report.Damage)
			assert.Empty(f, report.Missing)
			require.Len(f, report.Spans, 2)
			assert.True(f, newEnd.Equal(report.Spans[1].To))
		})
	}
}

func TestALaterRepositoryWithFewerRevisionsIsInDoubt(t *testing.T) {
	inProcess(t, func(f *fixture) {
		f.put("shop", "tea", "first")
		older := f.disk.Strict()
		oldEnd, newEnd := f.mergeTwo(func() { f.boot(older) })
		_, err := open(f.Context(), f.target, repoDir, nil, newest, nil)
		want := &OrderError{Dir: repoDir, Latest: newEnd, Other: oldEnd}
		assert.Equal(f, want, err)
		assert.Equal(f, want, f.report().Doubt)
		assert.Equal(f, "old4", f.value(oldEnd, "shop", "tea"))
		assert.Equal(f, "new2", f.value(time.Now(), "shop", "tea"))
	})
}

func TestMixedChainsAreHeldAndLaterOnesExpire(t *testing.T) {
	inProcess(t, func(f *fixture) {
		oldEnd, newEnd := f.mergeTwo(func() {})
		f.save()
		time.Sleep(f.opts.Keep)
		assert.ErrorIs(f, f.save().Warning, errMixed)
		f.restartWriter()
		f.outlive("shop")
		f.outlive("shop")
		assert.NoError(f, f.save().Warning)

		assert.Equal(f, "old4", f.value(oldEnd, "shop", "tea"))
		assert.Equal(f, "new2", f.value(newEnd, "shop", "tea"))
		assert.Equal(f, "7", f.value(newest, "shop", "clock"))
		assert.LessOrEqual(f, len(f.chains()), 5)
		report := f.report()
		assert.Empty(f, report.Damage)
		require.Len(f, report.Spans, 3)
		assert.NotEmpty(f, report.Spans[0].Held)
		assert.NotEmpty(f, report.Spans[1].Held)
		assert.Empty(f, report.Spans[2].Held)
	})
}

func TestASavedPointIsReportedIfItsHoldFails(t *testing.T) {
	inProcess(t, func(f *fixture) {
		f.mergeTwo(func() {})
		f.save()
		time.Sleep(f.opts.Keep)
		f.put("shop", "tea", "last")
		renames := 0
		f.target.Before(func(call crashfs.Call) {
			if call.Kind != crashfs.Rename {
				return
			}
			renames++
			if renames > 1 {
				f.target.Fail(call.N, syscall.ENOSPC)
			}
		})
		saved := f.save()
		assert.ErrorIs(f, saved.Warning, errMixed)
		assert.ErrorIs(f, saved.Warning, syscall.ENOSPC)
		assert.Equal(f, "last", f.value(saved.Time, "shop", "tea"))

		f.target.Before(nil)
		f.save()
		assert.NotEmpty(f, f.report().Spans[0].Held)
	})
}

func TestAWrongClockAtTheStartOfAChain(t *testing.T) {
	for _, replaced := range []bool{false, true} {
		inProcess(t, func(f *fixture) {
			later := f.saveChain("1", "2")
			if replaced {
				f.boot(crashfs.New())
			}
			f.setClock(-time.Hour)
			f.saveChain("3")
			assert.Equal(f, "3", f.value(newest, "shop", "tea"))
			f.forgetAncestries()
			assert.Equal(f, "3", f.value(newest, "shop", "tea"))
			assert.True(f, later.Equal(f.report().Rival))
		})
	}
}

func TestAWrongClockAfterCorruptData(t *testing.T) {
	inProcess(t, func(f *fixture) {
		f.setClock(time.Hour)
		f.saveChain("1")
		time.Sleep(f.opts.Keep / 2)
		f.put("shop", "tea", "precious")
		f.save()
		edit(f, f.target, filesOf(f.target, filepath.Base(f.chains()[0].dir))[1], flipIn("precious"))
		f.setClock(0)
		f.restartWriter()
		f.saveChain("3")
		assert.Equal(f, "3", f.value(newest, "shop", "tea"))
	})
}

func TestAWrongClockAtAMissingChainLosesNoBucket(t *testing.T) {
	inProcess(t, func(f *fixture) {
		f.saveChain("1")
		f.setClock(-time.Hour)
		for _, order := range []string{"a", "b"} {
			f.w.intact = false
			f.put("orders", order, "x")
			f.save()
		}
		f.removeChain(f.chains()[1])
		assert.Equal(f, "x", f.value(newest, "orders", "b"))

		f.forgetAncestries()
		_, err := open(f.Context(), f.target, repoDir, nil, newest, nil)
		assert.ErrorAs(f, err, new(*OrderError))
	})
}

func TestAnEarlierReleaseSavesTheFirstPointAfterARestore(t *testing.T) {
	inProcess(t, func(f *fixture) {
		f.put("shop", "tea", "good")
		older := f.disk.Strict()
		f.setClock(time.Hour)
		f.saveChain("bad1", "bad2", "bad3", "bad4")
		f.setClock(0)
		f.boot(older)
		f.save()
		f.forgetAncestry(f.chains()[1])
		f.restartWriter()
		f.save()
		f.saveChain("restored")
		f.removeChain(f.chains()[1]) // as pruning does

		assert.Equal(f, "restored", f.value(newest, "shop", "tea"))
		assert.NoError(f, f.report().Doubt)
	})
}

// The copy has the chain that the other one names, with the same numbers but later points.
func TestAContinuedLaggingCopyReplacesPointsThatWereNeverUploaded(t *testing.T) {
	inProcess(t, func(f *fixture) {
		f.saveChain("1")
		lagging := f.target.Everything()
		f.put("shop", "tea", "never uploaded")
		f.save()
		f.saveChain("3")
		f.removeChain(f.chains()[0])
		original := f.target

		f.useTarget(lagging)
		f.put("shop", "tea", "newest")
		f.save()
		f.upload(original)
		f.useTarget(original)
		assert.Equal(f, "newest", f.value(newest, "shop", "tea"))
	})
}

// The database is restored from the lagging copy, so it has fewer revisions than in the other chain.
func TestAContinuedLaggingCopyOfARestoredDatabaseIsInDoubt(t *testing.T) {
	for _, neverUploaded := range []int{1, 4} { // with 1, the numbers adjoin
		inProcess(t, func(f *fixture) {
			f.saveChain("1")
			lagging, restored := f.target.Everything(), f.disk.Strict()
			for range neverUploaded {
				f.put("shop", "tea", "never uploaded")
				f.save()
			}
			f.saveChain("old")
			f.removeChain(f.chains()[0])
			original := f.target

			time.Sleep(f.opts.Keep / 2)
			f.useTarget(lagging)
			f.boot(restored)
			f.put("shop", "tea", "newest")
			last := f.save().Time
			f.upload(original)
			f.useTarget(original)
			assert.Contains(f, f.value(newest, "shop", "tea"), "is in doubt")
			assert.Equal(f, "newest", f.value(last, "shop", "tea"))
		})
	}
}

// However far the copy lags, a restore takes the newest point or refuses, and pruning keeps that point.
func TestRestoresFromRandomLaggingCopies(t *testing.T) {
	for seed := range testsize.Scale[uint64](4, 20, 500) {
		inProcess(t, func(f *fixture) {
			h := &mergedHistory{fixture: f, rng: rand.New(rand.NewPCG(seed, 1))}
			saveUpTo := func(points int) {
				for range 1 + h.rng.IntN(points) {
					time.Sleep(time.Duration(h.rng.Int64N(int64(f.opts.Keep / 2))))
					h.savePrice()
				}
			}
			saveUpTo(8)
			lagging, restored := f.target.Everything(), f.disk.Strict()
			saveUpTo(20)
			original := f.target
			f.useTarget(lagging)
			f.boot(restored)
			saveUpTo(6)
			f.upload(original)
			f.useTarget(original)
			h.check(true)
		})
	}
}

// The replaced database has more revisions and the latest time, but its point is not the newest.
func TestALostPointBeforeARestoredDatabaseAndAWrongClock(t *testing.T) {
	inProcess(t, func(f *fixture) {
		f.saveChain("good")
		restored := f.disk.Strict()
		for _, offset := range []time.Duration{10 * time.Minute, 0} {
			f.setClock(offset)
			f.put("shop", "tea", "bad")
			f.save()
		}
		lost := f.w.state.chain.path(f.w.state.last)
		f.boot(restored)
		f.put("shop", "tea", "newest")
		require.ErrorIs(f, f.save().Warning, ErrReplaced)
		require.NoError(f, f.target.Remove(lost))
		time.Sleep(time.Second)
		assert.Equal(f, "newest", f.value(newest, "shop", "tea"))
		time.Sleep(time.Hour) // no point is in the future any more
		assert.Contains(f, f.value(newest, "shop", "tea"), "is in doubt")
	})
}

// A point in the future shows that the clock was wrong, even if the chain that has corrected it is lost.
func TestAMissingChainAfterAClockThatWasAhead(t *testing.T) {
	for _, withoutAncestries := range []bool{false, true} {
		inProcess(t, func(f *fixture) {
			f.saveChain("1")
			f.setClock(24 * time.Hour)
			f.saveChain("2")
			f.setClock(0)
			f.saveChain("3")
			f.saveChain("4")
			f.removeChain(f.chains()[2])
			if withoutAncestries {
				f.forgetAncestries()
			}
			time.Sleep(time.Second)
			assert.Equal(f, "4", f.value(newest, "shop", "tea"))
		})
	}
}

func TestADeletedBucketDoesNotReturnAfterAWrongClockAndAGap(t *testing.T) {
	inProcess(t, func(f *fixture) {
		f.saveChain("1")
		f.setClock(time.Hour)
		f.put("orders", "a", "x")
		f.save()
		f.setClock(0)
		require.NoError(f, f.db.DeleteBucket(f.Context(), "orders"))
		for range 2 {
			f.w.intact = false
			f.save()
		}
		f.removeChain(f.chains()[1])
		time.Sleep(2 * time.Hour)
		assert.Contains(f, f.value(newest, "orders", "a"), "is in doubt")
		f.forgetAncestries()
		assert.Contains(f, f.value(newest, "orders", "a"), "is in doubt")
	})
}

// The backup does not notice the restore, because the database has as many revisions as before.
func TestEqualRevisionsAfterAWrongClockAndAGap(t *testing.T) {
	inProcess(t, func(f *fixture) {
		f.saveChain("1")
		restored := f.disk.Strict()
		f.setClock(time.Hour)
		f.put("shop", "tea", "bad")
		f.save()
		f.setClock(0)
		f.w.intact = false
		f.save()
		f.boot(restored)
		f.put("shop", "tea", "good")
		require.NoError(f, f.save().Warning)
		f.w.intact = false
		f.save()
		f.removeChain(f.chains()[1])
		time.Sleep(2 * time.Hour)
		assert.Contains(f, f.value(newest, "shop", "tea"), "is in doubt")
	})
}

func TestADeletedBucketDoesNotReturnFromAForkWithAWrongClock(t *testing.T) {
	inProcess(t, func(f *fixture) {
		f.put("orders", "a", "x")
		f.saveChain("1")
		original := f.target.Everything()
		f.setClock(time.Hour)
		f.restartWriter()
		f.save()
		f.setClock(0)
		fork := f.target
		f.useTarget(original)
		require.NoError(f, f.db.DeleteBucket(f.Context(), "orders"))
		f.save()
		f.restartWriter()
		f.save()
		f.upload(fork)
		f.useTarget(fork)
		assert.Contains(f, f.value(newest, "orders", "a"), "is in doubt")
		f.forgetAncestries()
		assert.Contains(f, f.value(newest, "orders", "a"), "is in doubt")
	})
}

func TestANewRepositoryWithOnlyANewBucket(t *testing.T) {
	inProcess(t, func(f *fixture) {
		f.saveChain("1", "2", "3")
		remote := f.target
		f.useTarget(crashfs.New())
		f.put("orders", "a", "x")
		f.save()
		f.upload(remote)
		f.useTarget(remote)
		f.forgetAncestries()
		assert.Equal(f, "x", f.value(newest, "orders", "a"))
	})
}

func TestAContinuedLaggingCopyOfAnIdleDatabase(t *testing.T) {
	inProcess(t, func(f *fixture) {
		saveIdle := func() {
			f.restartWriter()
			time.Sleep(time.Minute)
			f.save()
		}
		f.saveChain("1")
		lagging := f.target.Everything()
		saveIdle()
		saveIdle()
		original := f.target
		f.useTarget(lagging)
		saveIdle()
		f.upload(original)
		f.useTarget(original)
		assert.False(f, f.report().Rival.IsZero())
		assert.Equal(f, "1", f.value(newest, "shop", "tea"))
	})
}

func TestAClockThatIsSetBackByLessThanAChain(t *testing.T) {
	inProcess(t, func(f *fixture) {
		f.saveChain("1")
		time.Sleep(f.opts.Keep / 4)
		f.put("shop", "tea", "2")
		f.save()
		f.setClock(-f.opts.Keep / 8)
		f.restartWriter()
		f.saveChain("3")
		assert.Equal(f, "3", f.value(newest, "shop", "tea"))
	})
}

// The old repository holds its point 1, and the new one ends with that number.
func TestAHoldDoesNotJoinANewRepository(t *testing.T) {
	inProcess(t, func(f *fixture) {
		remote := crashfs.New()
		f.saveChain("wrong")
		f.boot(crashfs.New())
		f.put("shop", "tea", "old")
		f.save()
		f.outlive("shop")
		f.upload(remote)
		f.useTarget(crashfs.New())
		f.saveChain("new")
		f.upload(remote)
		f.useTarget(remote)
		assert.Equal(f, "new", f.value(newest, "shop", "tea"))
	})
}

func TestAnUnreadableChainOfAnotherRepositoryIsNotSkipped(t *testing.T) {
	inProcess(t, func(f *fixture) {
		first := f.target
		f.saveChain("1")
		f.useTarget(crashfs.New())
		f.saveChain("2")
		f.upload(first)
		f.useTarget(first)
		f.denyListing(f.chains()[0])
		_, err := open(f.Context(), f.target, repoDir, nil, newest, nil)
		assert.ErrorIs(f, err, syscall.EIO)

		second := f.chains()[1]
		f.outlive("shop")
		assert.NotContains(f, f.chains(), second)
	})
}

func TestARecentForkOfAnOldChainIsNotPruned(t *testing.T) {
	inProcess(t, func(f *fixture) {
		f.saveChain("1")
		lagging := f.target.Everything()
		f.put("shop", "tea", "2")
		f.save()
		f.saveChain("3")
		time.Sleep(f.opts.Keep * 19 / 20)
		f.save()
		original := f.target

		f.useTarget(lagging)
		f.put("shop", "tea", "fork")
		fork := f.save().Time
		f.upload(original)
		f.useTarget(original)
		time.Sleep(f.opts.Keep / 4)
		assert.ErrorIs(f, f.save().Warning, errMixed)
		assert.Equal(f, "fork", f.value(fork, "shop", "tea"))
	})
}

// denyListing makes a chain unreadable.
func (f *fixture) denyListing(c chain) {
	f.target.Before(func(call crashfs.Call) {
		if call.Kind == crashfs.List && call.Name == c.dir {
			f.target.Fail(call.N, syscall.EIO)
		}
	})
}

func TestAnUnreadableOldChainStopsNeitherRestoresNorPruning(t *testing.T) {
	inProcess(t, func(f *fixture) {
		f.saveChain("1")
		f.saveChain("2")
		f.saveChain("3", "4")
		chains := f.chains()
		f.denyListing(chains[2])
		_, err := open(f.Context(), f.target, repoDir, nil, newest, nil)
		assert.ErrorIs(f, err, syscall.EIO)

		f.denyListing(chains[0])
		assert.Equal(f, "4", f.value(newest, "shop", "tea"))
		p, err := open(f.Context(), f.target, repoDir, nil, newest, nil)
		require.NoError(f, err)
		assert.Len(f, p.Unlisted, 1)
		require.NoError(f, p.Close())

		time.Sleep(f.opts.Keep)
		assert.ErrorIs(f, f.save().Warning, syscall.EIO)
		assert.NotContains(f, f.chains(), chains[1])
	})
}

func TestPruningListsOnlyTheChainsAtBothEnds(t *testing.T) {
	inProcess(t, func(f *fixture) {
		f.saveChain("1")
		f.saveChain("2")
		time.Sleep(f.opts.Keep / 2)
		for range 10 {
			f.saveChain("3")
		}
		chains := f.chains()
		time.Sleep(f.opts.Keep / 2)
		var listed []string
		f.target.Before(func(call crashfs.Call) {
			if call.Kind == crashfs.List {
				listed = append(listed, call.Name)
			}
		})
		f.save()
		f.target.Before(nil)
		assert.NotContains(f, f.chains(), chains[0])
		assert.NotContains(f, listed, chains[5].dir)
	})
}

// Without ancestries, the user may have deleted whole held chains there.
func TestAGapAfterAHeldChainIsNamed(t *testing.T) {
	inProcess(t, func(f *fixture) {
		intact := f.saveChain("1")
		f.put("shop", "tea", "2")
		lost := f.save().Time
		f.boot(crashfs.New())
		f.saveChain("other")
		f.forgetAncestries()
		require.NoError(f, f.target.Remove(filesOf(f.target, filepath.Base(f.chains()[0].dir))[1]))
		for at, isNamed := range map[time.Time]bool{intact: false, lost: true} {
			p, err := open(f.Context(), f.target, repoDir, nil, at, nil)
			require.NoError(f, err)
			assert.Equal(f, isNamed, p.Gap != nil)
			require.NoError(f, p.Close())
		}
	})
}

func TestPointsThatAreMissingBetweenChains(t *testing.T) {
	for name, c := range map[string]struct {
		lose            func(f *fixture, second chain)
		damage, missing int
	}{
		"the end of a chain": {damage: 1, lose: func(f *fixture, second chain) {
			require.NoError(f, f.target.Remove(filesOf(f.target, filepath.Base(second.dir))[1]))
		}},
		"the end of a chain without ancestries": {missing: 1, lose: func(f *fixture, second chain) {
			f.forgetAncestries()
			require.NoError(f, f.target.Remove(filesOf(f.target, filepath.Base(second.dir))[1]))
		}},
		"a full copy": {damage: 1, lose: func(f *fixture, second chain) {
			require.NoError(f, f.target.Remove(second.path(entry{id: second.id})))
		}},
		"a chain that was moved away": {missing: 1, lose: (*fixture).removeChain},
	} {
		t.Run(name, func(t *testing.T) {
			inProcess(t, func(f *fixture) {
				first := f.saveChain("1", "2")
				lost := f.saveChain("3", "4")
				f.saveChain("5")
				second := f.chains()[1]
				c.lose(f, second)

				_, err := open(f.Context(), f.target, repoDir, nil, lost, nil)
				assert.ErrorIs(f, err, kv.ErrCorrupt)
				assert.NotEqual(f, "2", f.value(second.time(), "shop", "tea"))
				assert.Equal(f, "2", f.value(first, "shop", "tea"))
				assert.Equal(f, "5", f.value(newest, "shop", "tea"))
				report := f.report()
				assert.Len(f, report.Damage, c.damage)
				assert.Len(f, report.Missing, c.missing)
			})
		})
	}
}

func TestMovingACorruptChainAwayEndsTheDamage(t *testing.T) {
	for _, restart := range []bool{false, true} {
		inProcess(t, func(f *fixture) {
			f.saveChain("1")
			f.saveChain("precious", "3")
			corrupted := f.chains()[1]
			edit(f, f.target, corrupted.path(entry{id: corrupted.id}), flipIn(magic))
			if restart {
				f.restartWriter()
				f.save()
			}
			f.removeChain(corrupted)
			f.save()
			assert.Empty(f, f.report().Damage)
			assert.Equal(f, "3", f.value(newest, "shop", "tea"))
		})
	}
}

func TestPrunedChainsAfterHeldOnesAreNotMissing(t *testing.T) {
	inProcess(t, func(f *fixture) {
		good := f.saveChain("good")
		f.boot(crashfs.New())
		f.outlive("other")
		assert.Empty(f, f.report().Missing)
		assert.Equal(f, "good", f.value(good.Add(time.Second), "shop", "tea"))
	})
}

func TestOnPruneReportsOnlyThePointsOfEarlierWriters(t *testing.T) {
	inProcess(t, func(f *fixture) {
		var reported []string
		f.opts.OnPrune = func(from, to time.Time) { reported = append(reported, exact(from), exact(to)) }
		from := f.saveChain("1")
		to := f.saveChain("2", "3")
		f.saveChain("4", "5", "6")
		f.opts.Keep = 2 * time.Second
		f.opts.Shorten = true
		f.restartWriter()
		f.save()
		assert.Equal(f, []string{exact(from), exact(to)}, reported)

		f.outlive("shop")
		f.outlive("shop")
		assert.Len(f, reported, 4, strings.Join(reported, " "))
	})
}
