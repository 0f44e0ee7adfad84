package archive

import (
	"encoding/hex"
	"path/filepath"
)

// SalvageMeta returns the content of the file that [ReadMeta] has rejected, or nil if it is
// unreadable. It corrects a flipped bit if the checksum then holds: one bit can turn "no TTL" into
// a nanosecond, which would expire every value.
func SalvageMeta(dir, stream string) (meta []byte, isCorrected bool) {
	const maxCorrected = 4 << 10 // the search is quadratic
	meta, _ = readFile(MetaPath(dir), maxMeta, nil)
	sum, err := readFile(filepath.Join(dir, metaSumName), maxMeta, nil)
	if err != nil || len(meta) > maxCorrected {
		return meta, false
	}
	for i := range meta {
		for bit := range 8 {
			meta[i] ^= 1 << bit
			if string(sum) == hex.EncodeToString(checksumOf(stream, meta)) {
				return meta, true
			}
			meta[i] ^= 1 << bit
		}
	}
	return meta, false
}

// MetaPath returns the file with the configuration of the stream in a directory.
func MetaPath(dir string) string { return filepath.Join(dir, metaName) }
