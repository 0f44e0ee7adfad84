package repository

import (
	"errors"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/store/filestore/vfs/crashfs"
)

// In each case the end of the last chain is the only candidate for the newest point.
func TestOnlyAForkAfterTheKeptFullCopyStopsPruning(t *testing.T) {
	for name, c := range map[string]struct {
		obsolete, kept string
		isHeld         bool
	}{
		"after it":          {"1@10 2@11 3@12 2@21", "4@20", true},
		"at its time":       {"1@10 2@11 3@12 2@20", "4@20", false},
		"before it":         {"1@10 2@11 3@12 2@19", "4@20", false},
		"in the kept chain": {"1@10 2@11 3@12", "4@20 5@21 5@22", false},
		"only a wrong time": {"1@30 2@11 3@12", "4@20", false},
	} {
		inProcess(t, func(f *fixture) {
			f.draw(outline{points: c.obsolete}, outline{points: c.kept})
			first := f.chains()[0]
			f.save()
			time.Sleep(f.opts.Keep)
			assert.Equal(f, c.isHeld, errors.Is(f.save().Warning, errMixed), name)
			f.outlive("shop")
			assert.Equal(f, c.isHeld, slices.Contains(f.chains(), first), name)
		})
	}
}

func TestMixedChainsAreFollowedByANewRepository(t *testing.T) {
	inProcess(t, func(f *fixture) {
		f.draw(outline{points: "1@10 2@11 3@12 4@13 5@14 6@15", origin: 10}, outline{points: "2@20", origin: 20})
		f.save()
		time.Sleep(f.opts.Keep)
		saved := f.save()
		assert.ErrorContains(f, saved.Warning, "numbers below 7 are kept")
		first := f.lastFullCopy()
		assert.Equal(f, id{7, saved.Time.UnixNano()}, first.id)
		assert.Equal(f, ancestry{origin: first.nanos}, first.ancestry)
	})
}

func TestAnUploadedChainDoesNotSupersedeThatOfTheWriter(t *testing.T) {
	inProcess(t, func(f *fixture) {
		own := f.saveChain("1")
		f.draw(outline{points: "100@2000"})
		time.Sleep(f.opts.Keep)
		f.save()
		assert.Equal(f, "1", f.value(own, "shop", "tea"))
	})
}

func TestPruningPassesACorruptChain(t *testing.T) {
	inProcess(t, func(f *fixture) {
		f.draw(outline{points: "1@10"}, outline{points: "2@20", isCorrupt: true}, outline{points: "3@30"})
		f.save()
		time.Sleep(f.opts.Keep)
		assert.NoError(f, f.save().Warning)
		assert.Len(f, f.chains(), 1)
	})
}

// expireChain saves two chains, and waits until the next point will prune the first one.
func (f *fixture) expireChain() (obsolete chain) {
	f.saveChain("1", "2", "3")
	f.saveChain("kept")
	time.Sleep(f.opts.Keep)
	return f.chains()[0]
}

func TestNothingIsPrunedWhileTheDatabaseIsUnreadable(t *testing.T) {
	inProcess(t, func(f *fixture) {
		obsolete := f.expireChain()
		require.NoError(f, f.db.Close())
		_, err := f.trySave()
		assert.ErrorIs(f, err, kv.ErrClosed)
		assert.Contains(f, f.chains(), obsolete)
	})
}

func TestAChainThatCannotBeHiddenStaysWhole(t *testing.T) {
	inProcess(t, func(f *fixture) {
		obsolete := f.expireChain()
		rejectCalls(f.target, crashfs.Rename, obsolete.dir, syscall.EIO)
		assert.ErrorIs(f, f.save().Warning, syscall.EIO)
		assert.Len(f, filesOf(f.target, filepath.Base(obsolete.dir)), 3)
	})
}

func TestTheUserCanDeleteAChainWhileItIsPruned(t *testing.T) {
	inProcess(t, func(f *fixture) {
		obsolete := f.expireChain()
		onCall(f.target, crashfs.Rename, obsolete.dir, func(c crashfs.Call) { assert.NoError(f, f.target.Remove(c.Name)) })
		assert.NoError(f, f.save().Warning)
		assert.NotContains(f, f.chains(), obsolete)
	})
}

// A file of the user keeps the directory of the first chain, so pruning considers it every time.
func TestPruningVerifiesAFullCopyOnce(t *testing.T) {
	for _, isCorrupt := range []bool{false, true} {
		inProcess(t, func(f *fixture) {
			f.put("shop", "large", strings.Repeat("x", tailLen))
			obsolete := f.expireChain()
			require.NoError(f, f.target.WriteFile(filepath.Join(obsolete.dir, "notes"), nil))
			kept := f.lastFullCopy().path
			if isCorrupt {
				edit(f, f.target, kept, flipIn("kept"))
			}
			prune := func() {
				time.Sleep(maxPrunePause)
				assert.Equal(f, isCorrupt, errors.Is(f.save().Warning, kv.ErrCorrupt))
			}
			first := tallyCalls(f.target, crashfs.ReadAt, kept, prune)
			assert.Less(f, tallyCalls(f.target, crashfs.ReadAt, kept, prune), first)

			f.outlive("shop")
			assert.Len(f, f.w.checked, 1, "the results for pruned chains are forgotten")
		})
	}
}
