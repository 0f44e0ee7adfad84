package copies

import (
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"

	"github.com/revkv/kv/cmd/kv/internal/natsstore"
	"github.com/revkv/kv/cmd/kv/internal/paths"
	"github.com/revkv/kv/cmd/kv/internal/ui"
	"github.com/revkv/kv/store/filestore/format"
)

// VolumeError says what to name instead of a directory or an archive that contains the store of a
// server, or that kv cannot unpack. It returns nil for other files. It searches them, so call it only
// after a failure.
func VolumeError(name string) error {
	switch kind := KindOf(name); {
	case kind == Archive:
		return packedVolumeError(name)
	case kind != Database, paths.Exists(filepath.Join(name, format.MarkerName)):
		return nil
	}
	stores := ui.Converted(natsstore.Below(name), func(store string) string { return ui.Quoted(store) })
	if len(stores) == 0 {
		return nil
	}
	return fmt.Errorf("%s contains %v, so name that directory instead:\n  %s", name, ServerStore, strings.Join(stores, "\n  "))
}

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

// foreignPackings are the formats of archives that kv does not read, by their first bytes.
var foreignPackings = map[string]string{"PK\x03\x04": "zip", "BZh": "bzip2", "\xfd7zXZ": "xz", "(\xb5/\xfd": "zstd"}

// foreignPackingOf returns the format of such an archive, or "".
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
