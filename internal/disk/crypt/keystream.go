package crypt

import (
	"crypto/aes"
	"crypto/cipher"
	"crypto/subtle"
	"encoding/binary"
	"sync"
)

// A keystream is AES-CTR with a counter that begins at 0, so an offset determines the counter.
type keystream struct{ block cipher.Block }

// at returns a stream that begins at an offset.
func (k keystream) at(off int64) cipher.Stream {
	var iv [aes.BlockSize]byte
	binary.BigEndian.PutUint64(iv[8:], uint64(off/aes.BlockSize))
	stream := cipher.NewCTR(k.block, iv[:])
	skipped := iv[:off%aes.BlockSize]
	stream.XORKeyStream(skipped, skipped)
	return stream
}

// A cipher.Stream cannot seek, and each new one allocates 512 bytes. Up to this length it is faster
// to encrypt the counters one by one (BenchmarkXOR).
const shortLen = 24 * aes.BlockSize

var shortBuffers = sync.Pool{New: func() any { return new([shortLen]byte) }}

// xor encrypts or decrypts the bytes at an offset in place.
func (k keystream) xor(p []byte, off int64) {
	skip := int(off % aes.BlockSize)
	end := skip + len(p)
	if end > shortLen {
		k.at(off).XORKeyStream(p, p)
		return
	}
	buf := shortBuffers.Get().(*[shortLen]byte)
	counter := uint64(off / aes.BlockSize)
	for i := 0; i < end; i += aes.BlockSize {
		binary.BigEndian.PutUint64(buf[i:], 0)
		binary.BigEndian.PutUint64(buf[i+8:], counter)
		counter++
	}
	for i := 0; i < end; i += aes.BlockSize {
		block := buf[i : i+aes.BlockSize]
		k.block.Encrypt(block, block)
	}
	subtle.XORBytes(p, p, buf[skip:end])
	shortBuffers.Put(buf)
}
