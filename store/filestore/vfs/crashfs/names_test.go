package crashfs

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/internal/testkit/testsize"
	"github.com/revkv/kv/store/filestore/vfs"
)

// view returns the nodes of a tree by path, and fails if a node has two paths.
func view(t *testing.T, tree tree) map[string]*node {
	t.Helper()
	nodes, paths := map[string]*node{}, map[*node]string{}
	for path, n := range tree.walk() {
		other, found := paths[n]
		if found {
			require.Fail(t, "a node has two paths", "%s and %s", path, other)
		}
		nodes[path], paths[n] = n, path
	}
	return nodes
}

// A namesRun makes random changes of names, and checks after each of them which names a power cut
// may leave.
type namesRun struct {
	*testing.T
	d    *FS
	rng  *rand.Rand
	safe map[*node]bool // nodes that were durable at some time
}

// TestNames checks after random changes of names that a power cut
//
//   - leaves a name to everything that was durable and was not removed,
//   - leaves at most one name to each file, and
//   - leaves a directory that was just synced with exactly its entries,
//
// and that syncing all directories makes all names durable.
func TestNames(t *testing.T) {
	for seed := range testsize.Pick[uint64](3, 25) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			r := &namesRun{T: t, d: New(), rng: rand.New(rand.NewPCG(seed, 0)), safe: map[*node]bool{}}
			for range 100 {
				r.step()
				r.checkImages(nil)
			}
			r.syncAll()
		})
	}
}

// step makes a random change. Many changes are invalid and fail.
func (r *namesRun) step() {
	switch r.rng.IntN(8) {
	case 0, 1:
		_, _ = r.d.Create(r.path())
	case 2:
		_ = r.d.MakeDir(r.path())
	case 3, 4, 5:
		_ = r.d.Rename(r.path(), r.path())
	case 6:
		_ = r.d.Remove(r.path())
	case 7:
		r.syncDir(r.dir())
	}
}

// dir returns the path of a random directory.
func (r *namesRun) dir() string {
	var dirs []string
	for path, n := range r.d.names.visible.walk() {
		if n.dir {
			dirs = append(dirs, path)
		}
	}
	return dirs[r.rng.IntN(len(dirs))]
}

// path returns a random path in an existing directory.
func (r *namesRun) path() string { return filepath.Join(r.dir(), string(rune('a'+r.rng.IntN(4)))) }

func (r *namesRun) syncDir(path string) {
	r.Helper()
	require.NoError(r, vfs.SyncDir(r.d, path))
	r.checkImages(view(r.T, r.d.names.visible)[path])
}

func (r *namesRun) syncAll() {
	for path, n := range r.d.names.visible.walk() {
		if n.dir {
			require.NoError(r, vfs.SyncDir(r.d, path))
		}
	}
	require.Empty(r, r.d.names.pending)
	require.True(r, maps.Equal(view(r.T, r.d.names.visible), view(r.T, r.d.names.durable)))
}

// checkImages checks the trees that a power cut may leave. synced is the directory that was synced
// last, or nil.
func (r *namesRun) checkImages(synced *node) {
	r.Helper()
	names := &r.d.names
	now := names.visible
	all := names.durable
	for _, m := range names.pending {
		all = m.try(all)
	}
	require.True(r, maps.Equal(view(r.T, now), view(r.T, all)), "all pending moves lead to the names that calls see")
	for i := range 6 {
		left := names.durable
		if i > 0 {
			left = names.afterPowerCut(r.rng)
		}
		has := map[*node]bool{}
		for _, n := range view(r.T, left) {
			has[n] = true
		}
		for n := range r.safe {
			if !n.removed && !has[n] {
				require.Fail(r, "a durable node is lost")
			}
		}
		if has[synced] && !maps.Equal(now.dirs[synced], left.dirs[synced]) {
			require.Fail(r, "a synced directory has other entries")
		}
		if i == 0 {
			maps.Copy(r.safe, has)
		}
	}
}
