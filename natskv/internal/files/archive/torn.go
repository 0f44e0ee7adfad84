package archive

import (
	"bytes"
	"encoding/binary"
)

// isTorn reports whether the invalid rest of a block is what an interrupted write leaves: a record
// that the end of the file cuts off, or that is zeros from its checksum on.
//
// No checksum covers the length of a record, so a corrupt length looks like that too. But then the
// file still ends with an intact record, or holds one before a torn write.
func isTorn(b *block, rest []byte) bool {
	written := len(bytes.TrimRight(rest, "\x00"))
	if written < recordHeaderSize {
		return true
	}
	length := recordLength(rest)
	isCutOff := length > len(rest) && length <= maxRecord
	endsInZeros := length <= len(rest) && written <= length-checksumSize
	return (isCutOff || endsInZeros) && !mayEndWithRecord(b, rest) && b.intactBytes(rest) == 0
}

func recordLength(header []byte) int { return int(binary.LittleEndian.Uint32(header) &^ hasHeaders) }

// mayEndWithRecord reports whether the rest of a block ends with an intact record. If that is the
// first one, its length is ignored.
func mayEndWithRecord(b *block, rest []byte) bool {
	const maxCandidates = 16 // each costs a checksum, and a value can imitate any number of them
	candidates := 0
	for at := 0; at+recordHeaderSize+checksumSize <= len(rest); at++ {
		tail := rest[at:]
		if at > 0 && recordLength(tail) != len(tail) {
			continue
		}
		candidates++
		if candidates > maxCandidates || b.isIntact(tail[:recordHeaderSize], tail[recordHeaderSize:]) {
			return true
		}
	}
	return false
}
