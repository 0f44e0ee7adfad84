package crashfs

import (
	"io/fs"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
)

// Strict returns the least that a power cut leaves: only durable names and bytes. In the image all
// of them are durable, no file is open or locked, and no faults are set.
func (d *FS) Strict() *FS {
	d.mu.Lock()
	defer d.mu.Unlock()
	return image(d.names.durable, func(f *file) content { return f.durable.clone() })
}

// Mix returns a random state that a power cut may leave:
//
//   - Each pending write is kept, lost or torn, independent of the others. A torn write leaves its
//     beginning or some of its 512-byte sectors. It may also extend the file without its bytes,
//     which are then zeros.
//   - Each pending Truncate is kept or lost.
//   - Each pending change of a name is kept or lost. A rename survives as a whole, and a file that
//     was not removed keeps exactly one name.
//
// Images that keep everything up to some point are more likely than by pure chance, as on real
// disks. The same calls and the same seed give the same image. Otherwise the image is like one of
// Strict.
func (d *FS) Mix(rng *rand.Rand) *FS {
	d.mu.Lock()
	defer d.mu.Unlock()
	return image(d.names.afterPowerCut(rng), func(f *file) content { return f.afterPowerCut(rng) })
}

// image returns a file system with the names of a tree and the contents that bytes returns.
func image(t tree, bytes func(*file) content) *FS {
	copies := map[*node]*node{}
	for _, n := range t.walk() {
		c := &node{dir: n.dir}
		c.visible = bytes(&n.file)
		c.durable = c.visible.clone()
		copies[n] = c
	}
	t = t.copy(func(n *node) *node { return copies[n] })
	return newFS(names{visible: t, durable: t.clone()})
}

// Everything returns the state after the death of the process without a power cut: everything that
// calls see. Pending changes are still pending, so images of this image show a later power cut. No
// file is open or locked, and no faults are set.
func (d *FS) Everything() *FS {
	d.mu.Lock()
	defer d.mu.Unlock()
	copies := map[*node]*node{}
	copyOf := func(n *node) *node {
		if n != nil && copies[n] == nil {
			copies[n] = n.copy()
		}
		return copies[n]
	}
	c := names{visible: d.names.visible.copy(copyOf), durable: d.names.durable.copy(copyOf)}
	for _, m := range d.names.pending {
		c.pending = append(c.pending, move{
			node:   copyOf(m.node),
			from:   dirEntry{copyOf(m.from.dir), m.from.name},
			to:     dirEntry{copyOf(m.to.dir), m.to.name},
			failed: m.failed,
		})
	}
	return newFS(c)
}

// Unclosed returns the sorted names of all open files, directories and locks. After a power cut
// nothing can be closed any more.
func (d *FS) Unclosed() []string {
	d.mu.Lock()
	defer d.mu.Unlock()
	return slices.Sorted(maps.Values(d.open))
}

// An Info is the name and the length of a file.
type Info struct {
	Name string // path from the root, without a leading separator
	Size int64
}

// Files returns the files that calls see, sorted by name. Directories are not listed.
func (d *FS) Files() (files []Info) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for path, n := range d.names.visible.walk() {
		if !n.dir {
			files = append(files, Info{Name: path, Size: n.visible.size})
		}
	}
	slices.SortFunc(files, func(a, b Info) int { return strings.Compare(a.Name, b.Name) })
	return files
}

// ReadFile returns the bytes of a file as calls see them. It is not counted as a call, and works
// after a power cut.
func (d *FS) ReadFile(name string) ([]byte, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	n, err := d.file(name)
	if err != nil {
		return nil, &fs.PathError{Op: "ReadFile", Path: name, Err: err}
	}
	return n.visible.all(), nil
}

// WriteFile replaces or creates a file in an existing directory. The bytes and the path are durable
// at once. It is not counted as a call, and works after a power cut.
func (d *FS) WriteFile(name string, data []byte) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	n, err := d.fileOrNew(name)
	if err != nil {
		return &fs.PathError{Op: "WriteFile", Path: name, Err: err}
	}
	n.visible = content{}
	n.visible.writeAt(data, 0)
	n.durable = n.visible.clone()
	n.pending = nil
	n.lost = nil
	dir := d.names.visible.root
	for _, name := range split(name) {
		d.names.sync(dir)
		dir = d.names.visible.at(dirEntry{dir, name})
	}
	return nil
}
