package archive

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"hash"
	"io"

	"github.com/minio/highwayhash"

	"github.com/revkv/kv/store"
)

// A block is a file of messages. Each has
//
//	u32   length of the whole record; the top bit is set if there are headers
//	u64   sequence; the top bit marks an erased message, and the next one a tombstone for an earlier message
//	i64   time
//	u16   length of the subject
//	      subject
//	u32   length of the headers, if there are any
//	      headers, data
//	8     HighwayHash of everything except the two lengths of 32 bits
//
// The key of the hash is the SHA-256 of the name of the stream and the number of the block.
const (
	recordFront = 22
	recordSum   = 8
	maxRecord   = 32 << 20 // a server rejects longer ones

	hasHeaders = 1 << 31
	erased     = 1 << 63
	tombstone  = 1 << 62
)

// hashFor returns the hash with a key that is made of a text.
func hashFor(key string) hash.Hash64 {
	sum := sha256.Sum256([]byte(key))
	h, err := highwayhash.New64(sum[:])
	if err != nil {
		panic(err) // the key has the right length
	}
	return h
}

// A block reads the messages of a file.
type block struct {
	in       *input
	file     io.Reader
	name     string
	number   int
	at, size int64
	hash     hash.Hash64
	sum      [recordSum]byte // of the last record
}

// A record is a message, or says that one is deleted.
type record struct {
	Message
	block             int
	erased, tombstone bool
}

// each calls f with every record.
func (b *block) each(f func(*record) error) (err error) {
	for b.at < b.size && err == nil {
		var r record
		if r, err = b.next(); err == nil {
			err = f(&r)
		}
	}
	return err
}

func (b *block) corrupt(format string, args ...any) error {
	return &store.CorruptError{File: b.in.name + "/" + b.name, Offset: b.at, Reason: fmt.Sprintf(format, args...)}
}

// unreadable is corrupt, unless the first record is concerned: that is how an encrypted block looks.
func (b *block) unreadable(reason string) error {
	if b.at == 0 {
		return fmt.Errorf("%s/%s at byte 0: %w, or damaged", b.in.name, b.name, ErrEncrypted)
	}
	return b.corrupt("%s", reason)
}

// next returns the next record.
func (b *block) next() (r record, err error) {
	left := b.size - b.at
	if left < recordFront {
		return r, b.corrupt("expected a message, found the last %d bytes", left)
	}
	front, err := b.in.read(b.file, recordFront)
	if err != nil {
		return r, err
	}
	length := binary.LittleEndian.Uint32(front)
	sequence := binary.LittleEndian.Uint64(front[4:])
	subject := int(binary.LittleEndian.Uint16(front[20:]))
	rest := int(length&^hasHeaders) - recordFront
	headers := subject // where they begin
	if length&hasHeaders != 0 {
		headers += 4
	}
	switch {
	case b.at == 0 && string(front[:3]) == "cmp":
		return r, fmt.Errorf("%s/%s: %w", b.in.name, b.name, ErrCompressed)
	case rest < headers+recordSum || rest > maxRecord:
		return r, b.unreadable("expected a message, found other bytes")
	case int64(recordFront+rest) > left:
		return r, b.corrupt("expected a message of %d bytes, found the end of the block", recordFront+rest)
	}
	body, err := b.in.read(b.file, rest)
	if err != nil {
		return r, err
	}
	r.Subject, r.Data, b.sum = string(body[:subject]), body[headers:rest-recordSum], [recordSum]byte(body[rest-recordSum:])
	b.hash.Reset()
	for _, part := range [][]byte{front[4:20], body[:subject], r.Data} {
		_, _ = b.hash.Write(part) // a hash never fails
	}
	if !bytes.Equal(b.hash.Sum(nil), b.sum[:]) {
		return r, b.unreadable("the checksum of the message does not match")
	}
	r.block, r.Sequence = b.number, sequence&^(erased|tombstone)
	r.Time = int64(binary.LittleEndian.Uint64(front[12:]))
	r.erased, r.tombstone = sequence&erased != 0 || r.Sequence == 0, sequence&tombstone != 0
	if length&hasHeaders != 0 {
		n := int64(binary.LittleEndian.Uint32(body[subject:]))
		if n > int64(len(r.Data)) {
			return r, b.corrupt("expected headers of %d bytes, found %d", n, len(r.Data))
		}
		r.Header, r.Data = r.Data[:n:n], r.Data[n:]
	}
	b.at += int64(recordFront + rest)
	return r, nil
}
