package repository

import (
	"context"
	"errors"
	"io/fs"
	"path/filepath"
	"slices"

	"github.com/revkv/kv/store"
	"github.com/revkv/kv/store/filestore/vfs"
)

// prune removes the chains before the newest full copy that is older than Keep, except those that
// are held. It reports whether it has removed a point.
func (w *Writer) prune(ctx context.Context) (pruned bool, err error) {
	chains, err := listChains(w.fsys, w.root)
	if err != nil {
		return false, err
	}
	chains = slices.DeleteFunc(chains, func(c chain) bool { return c.number < w.heldBelow })
	obsolete, err := w.countObsolete(ctx, chains)
	for _, c := range chains[:obsolete] {
		removed, removeErr := w.remove(ctx, c)
		pruned = pruned || removed
		err = errors.Join(err, removeErr)
		delete(w.checked, c.id)
	}
	return pruned, err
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
		if w.age()-first.age < w.Keep {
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
func (w *Writer) remove(ctx context.Context, c chain) (removed bool, err error) {
	points, _, err := c.files()
	if err != nil {
		return false, err
	}
	if len(points) > 0 {
		if err := c.markPruned(points[0]); err != nil {
			return false, err
		}
		for _, e := range points {
			if err := ctx.Err(); err != nil {
				return true, err
			}
			if err := removeIfExists(w.fsys, c.path(e)); err != nil {
				return true, err
			}
			w.step()
		}
		if err := vfs.SyncDir(w.fsys, c.dir); err != nil {
			return true, err
		}
	}
	for _, name := range []string{tempName, prunedName} {
		if err := removeIfExists(w.fsys, filepath.Join(c.dir, name)); err != nil {
			return len(points) > 0, err
		}
	}
	_ = w.fsys.Remove(c.dir) // it stays if it has files of others
	return len(points) > 0, nil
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
