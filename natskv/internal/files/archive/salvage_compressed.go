package archive

import (
	"bytes"
	"encoding/binary"

	"github.com/klauspost/compress/s2"
)

// An S2 stream is s2Magic and chunks, which are independent of each other. A chunk is
//
//	u8    type
//	u24   length of the rest
//	u32   CRC
//	      data
const (
	s2Magic = "\xff\x06\x00\x00S2sTwO"

	compressedChunk = 0
	plainChunk      = 1
	chunkLengthEnd  = 4
	chunkHeaderSize = 8
	fullChunk       = 1 << 20 // the decoded size of each chunk but the last
)

// salvageContent returns the uncompressed content of a block, and false if its compression is
// corrupt. The prefix that marks a compressed block can be lost too, so the records decide.
func salvageContent(b *block, stored []byte) (content []byte, isIntact bool) {
	if bytes.HasPrefix(stored, []byte(compressedMagic)) {
		if content, err := decompress(stored, nil); err == nil {
			return content, true
		}
	}
	intact := b.intactBytes(stored)
	if intact == len(stored) {
		return stored, true
	}
	if decoded := decodeChunks(stored); b.intactBytes(decoded) > intact {
		return decoded, false
	}
	return stored, true
}

// decodeChunks is decompress for a corrupt block. It ignores the CRCs, because the checksums of the
// records tell which parts of the result are right. Its work is limited by maxBlock.
func decodeChunks(stored []byte) (content []byte) {
	next := bytes.Index(stored, []byte(s2Magic)) + len(s2Magic) // where a chunk is expected
	for at := 0; at+chunkHeaderSize < len(stored) && len(content) < maxBlock; at++ {
		kind := stored[at]
		end := at + chunkLengthEnd + int(binary.LittleEndian.Uint32(stored[at:])>>8)
		if kind != compressedChunk && kind != plainChunk || end <= at+chunkHeaderSize {
			continue
		}
		data := stored[at+chunkHeaderSize : min(end, len(stored))]
		size := len(data)
		if kind == compressedChunk {
			size, _ = s2.DecodedLen(data) // 0 after an error
		}
		isLast := end == len(stored)-checksumSize
		isChunk := at == next || isLast || size == fullChunk && end < len(stored)
		if !isChunk || size == 0 || size > fullChunk {
			continue
		}
		if kind == compressedChunk {
			decoded := make([]byte, size)
			_, _ = s2.Decode(decoded, data) // an error leaves the bytes that precede it
			data = decoded
		}
		content = append(content, data...)
		next = min(end, len(stored))
	}
	checksum := stored[min(next, len(stored)):min(next+checksumSize, len(stored))]
	return append(content, checksum...)
}
