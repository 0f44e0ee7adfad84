package progress

import (
	"encoding/binary"
	"math"
	"math/rand/v2"
	"path/filepath"
	"slices"

	"github.com/revkv/kv/internal/disk/fsutil"
	"github.com/revkv/kv/store/filestore/vfs"
)

// Supersede replaces the positions of a writer that has crashed. It ignores errors, like Store.
//
// Readers then accept every complete frame, as recovery does: after a power cut, or in a copy of the
// directory, a position can be older than acknowledged frames. That is safe, because no writer appends to
// a segment of an earlier one. Readers also read the manifests again, because the writer may have
// replaced one without storing a position.
func Supersede(fsys vfs.FS, dir string) {
	w := NewWriter(fsys, dir)
	defer w.Close()
	for bucket, p := range loadAll(fsys, dir) {
		if p == 0 {
			continue
		}
		end := p.End()
		if p.isBounded() {
			end = AllFrames
		}
		generation := p.Generation() + 1 + rand.N[uint16](math.MaxUint16) // any other one
		w.Store(uint64(bucket), NewPosition(generation, uint32(p>>32), end))
	}
}

// HasBounds reports whether a position in a directory can keep readers from a complete frame. None
// does after a clean shutdown.
func HasBounds(fsys vfs.FS, dir string) bool {
	return slices.ContainsFunc(loadAll(fsys, dir), Position.isBounded)
}

// isBounded reports whether p is an offset in an active segment.
func (p Position) isBounded() bool { return p != 0 && !p.IsIn(0) && p.End() != AllFrames }

// loadAll returns the positions of a directory by the number of their bucket, or nil after an error.
func loadAll(fsys vfs.FS, dir string) []Position {
	slots, err := fsutil.ReadFile(fsys, filepath.Join(dir, FileName), maxSize)
	if err != nil {
		return nil
	}
	positions := make([]Position, len(slots)/slotSize)
	for bucket := range positions {
		positions[bucket] = Position(binary.LittleEndian.Uint64(slots[bucket*slotSize:]))
	}
	return positions
}
