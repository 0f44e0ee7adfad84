package copies

import (
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"

	"github.com/revkv/kv/cmd/kv/internal/paths"
	"github.com/revkv/kv/cmd/kv/internal/ui"
	"github.com/revkv/kv/internal/disk/format"
	"github.com/revkv/kv/internal/outer/natsstore"
)

// VolumeError returns an error with advice if name is a volume, or a file in an archive format that
// kv cannot read, such as zip. It returns nil for other paths. It searches the directory or the
// archive, so call it only after opening name has failed.
//
// Users often have the volume of a container, or a tar file of it, in which the server store is a
// few levels down, as in volume.tgz with data/nats/jetstream. [KindOf] takes that for a database or
// for an archive of "kv backup", so the ordinary error would call intact data corrupt or missing.
// VolumeError gives the path of the store instead, and for an archive the commands that extract it.
// It does the same for a directory that is above or inside a backup.
func VolumeError(name string) error {
	switch kind := KindOf(name); {
	case kind == Archive:
		return packedVolumeError(name)
	case kind != Database, paths.Exists(filepath.Join(name, format.MarkerName)):
		return nil
	}
	stores := ui.Converted(natsstore.Below(name), func(store string) string { return ui.Quoted(store) })
	if len(stores) == 0 {
		return misplacedBackupError(name)
	}
	return fmt.Errorf("%s contains %v, so name that directory instead:\n  %s", name, ServerStore, strings.Join(stores, "\n  "))
}

// packedVolumeError is VolumeError for a file.
func packedVolumeError(name string) error {
	if packing := foreignPackingOf(name); packing != "" {
		return fmt.Errorf("%s is packed with %s, which kv does not read: unpack it first", name, packing)
	}
	store, found := natsstore.InArchive(name)
	if !found {
		return nil
	}
	dir := unusedName("unpacked")
	return fmt.Errorf("%s is an archive that contains %v\nUnpack it: %s && %s\nThen list its buckets: kv %s", name, ServerStore,
		ui.Quoted("mkdir", dir), ui.Quoted("tar", "-xf", name, "-C", dir), ui.Quoted("ls", "--dir", filepath.Join(dir, store)))
}

// foreignPackings names the archive and compression formats that kv cannot read, by their magic
// bytes.
var foreignPackings = map[string]string{"PK\x03\x04": "zip", "BZh": "bzip2", "\xfd7zXZ": "xz", "(\xb5/\xfd": "zstd"}

// foreignPackingOf returns the format of a file if it is in foreignPackings, and otherwise "".
func foreignPackingOf(name string) string {
	if info, err := os.Stat(name); err != nil || !info.Mode().IsRegular() { // a pipe could block
		return ""
	}
	file, err := os.Open(name)
	if err != nil {
		return ""
	}
	defer file.Close()
	const longestMagic = 5
	start, _ := io.ReadAll(io.LimitReader(file, longestMagic)) // an unreadable file matches nothing
	for magic, packing := range foreignPackings {
		if strings.HasPrefix(string(start), magic) {
			return packing
		}
	}
	return ""
}
