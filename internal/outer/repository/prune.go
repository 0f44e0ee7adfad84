package repository

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"

	"github.com/revkv/kv/store"
	"github.com/revkv/kv/store/filestore/vfs"
)

// errMixed means that ages and numbers say nothing about the order of the chains.
var errMixed = errors.New("it mixes the chains of several repositories")

// prune removes the chains before the newest full copy that is older than the retention, except
// those that are held. It reports whether it has removed a point.
func (w *Writer) prune(ctx context.Context) (pruned bool, err error) {
	chains, err := listChains(w.fsys, w.root)
	if err != nil {
		return false, err
	}
	chains = slices.DeleteFunc(chains, func(c chain) bool { return c.number < w.heldBelow })
	obsolete, err := w.countObsolete(ctx, chains)
	if obsolete == 0 {
		return false, err
	}
	if orderErr := w.holdIfMixed(ctx, chains, chains[obsolete]); orderErr != nil {
		return false, errors.Join(err, orderErr)
	}
	var first, last entry // that were removed
	for _, c := range chains[:obsolete] {
		removed, removeErr := w.remove(ctx, c)
		err = errors.Join(err, removeErr)
		delete(w.checked, c.id)
		if len(removed) > 0 {
			first = cmp.Or(first, removed[0])
			last = removed[len(removed)-1]
			pruned = true
		}
	}
	if pruned && first.number < w.firstOwn && w.OnPrune != nil {
		w.OnPrune(first.time(), last.time())
	}
	return pruned, err
}

// holdIfMixed returns errMixed unless the order of the chains is certain. The next point then begins
// a repository of its own above all numbers, and holds the chains.
func (w *Writer) holdIfMixed(ctx context.Context, chains []chain, firstKept chain) error {
	always := func(_, _ chain, _ error) bool { return true } // such a chain cannot be removed either
	lines, err := readLines(ctx, chains, lister{skips: always, abridgesFrom: firstKept.number, step: w.step})
	if err != nil {
		return err
	}
	if len(heads(lines)) <= 1 && !hasRecentFork(lines, firstKept) {
		return nil
	}
	for _, l := range lines {
		w.next = max(w.next, l.end().last().number+1)
	}
	w.heldBelow = w.next
	w.origin = 0
	w.lastChain = chain{}
	w.intact = false
	return fmt.Errorf("%w, so those with numbers below %d are kept until you delete them", errMixed, w.next)
}

// hasRecentFork reports whether a lagging copy of an obsolete chain was continued after the first
// kept chain began. The ages of the later chains say nothing about those points.
func hasRecentFork(lines []line, firstKept chain) bool {
	for _, c := range slices.Concat(lines...) {
		latest, isForked := latestOfForks(c.points)
		if c.number < firstKept.number && isForked && c.points[latest].nanos > firstKept.nanos {
			return true
		}
	}
	return false
}

// countObsolete returns how many of the first chains are not needed. The count is also valid with
// an error.
func (w *Writer) countObsolete(ctx context.Context, chains []chain) (obsolete int, damage error) {
	for i := 1; i < len(chains) && chains[i].number <= w.state.chain.number; i++ {
		first, err := chains[i].readFullCopy()
		if errors.Is(err, store.ErrCorrupt) {
			continue
		}
		if err != nil {
			return obsolete, err
		}
		if w.age()-first.age < w.retention() {
			break
		}
		err = w.checkFullCopy(ctx, chains[i], first)
		if err == nil {
			obsolete = i
		}
		damage = errors.Join(damage, err)
	}
	return obsolete, damage
}

// checkFullCopy makes sure that a full copy is intact and durable, before the last older one goes.
func (w *Writer) checkFullCopy(ctx context.Context, c chain, first *pointFile) error {
	if err, found := w.checked[c.id]; found {
		return err
	}
	err := c.checkPieces(ctx, first, w.step)
	if errors.Is(err, store.ErrCorrupt) {
		w.checked[c.id] = err
		w.intact = w.intact && c.id != w.state.chain.id
	}
	if err != nil {
		return err
	}
	if err := vfs.SyncDir(w.fsys, c.dir); err != nil { // its writer may have been killed
		return err
	}
	w.checked[c.id] = nil
	return nil
}

func (c chain) readFullCopy() (*pointFile, error) {
	p, err := c.read(entry{id: c.id})
	if errors.Is(err, store.ErrCorrupt) {
		return c.read(entry{id: c.id, partial: true})
	}
	return p, err
}

// remove deletes the files of a chain, and no others. Readers see all of its points or none, also
// after a power cut.
func (w *Writer) remove(ctx context.Context, c chain) (removed []entry, err error) {
	points, _, err := c.files()
	if err != nil {
		return nil, err
	}
	if len(points) > 0 {
		if err := c.markPruned(points[0]); err != nil {
			return nil, err
		}
		for _, e := range points {
			if err := ctx.Err(); err != nil {
				return points, err
			}
			if err := removeIfExists(w.fsys, c.path(e)); err != nil {
				return points, err
			}
			w.step()
		}
		if err := vfs.SyncDir(w.fsys, c.dir); err != nil {
			return points, err
		}
	}
	for _, name := range []string{tempName, prunedName} {
		if err := removeIfExists(w.fsys, filepath.Join(c.dir, name)); err != nil {
			return points, err
		}
	}
	_ = w.fsys.Remove(c.dir) // it stays if it has files of others
	return points, nil
}

// markPruned hides a chain by renaming its first file, which needs no space. If the full copy has
// been renamed before, the next file replaces it.
func (c chain) markPruned(first entry) error {
	err := c.fsys.Rename(c.path(first), filepath.Join(c.dir, prunedName))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return vfs.SyncDir(c.fsys, c.dir)
}
