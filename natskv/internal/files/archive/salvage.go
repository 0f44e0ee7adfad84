package archive

import (
	"bytes"
	"errors"
	"fmt"
	"iter"
	"math"
	"math/bits"
	"syscall"

	"github.com/revkv/kv/store"
	"github.com/revkv/kv/store/filestore"
)

// Damage returns the corruption that [Options.Salvage] has skipped, and the losses that every
// reader accepts: empty blocks, and a torn write.
func (r *Reader) Damage() []filestore.Damage { return r.damage }

// A loss is the reason for a [filestore.Damage], which already names the file and the offset.
type loss string

func (l loss) Error() string { return string(l) }
func (loss) Unwrap() error   { return store.ErrCorrupt }

// NewDamage describes corruption in a file.
func NewDamage(path string, offset int64, format string, args ...any) filestore.Damage {
	return filestore.Damage{File: path, Offset: offset, Err: loss(fmt.Sprintf(format, args...))}
}

// LostMessage describes a message that is skipped.
func LostMessage(path string, sequence uint64, reason string) filestore.Damage {
	d := NewDamage(path, 0, "%s", reason)
	d.Lost = []filestore.Revisions{{First: sequence, Last: sequence}}
	return d
}

// IsUnreadable reports whether an error means that the content of a file is corrupt or lost.
func IsUnreadable(err error) bool {
	return errors.Is(err, store.ErrCorrupt) || errors.Is(err, syscall.EIO)
}

// losses collects the damage that a pass finds.
type losses struct {
	damage []filestore.Damage
	newest uint64 // of the intact messages
	isOpen bool   // no message has followed the last damage yet
}

func (l *losses) add(d filestore.Damage) {
	l.damage = append(l.damage, d)
	l.isOpen = true
}

// closeAt records that the last damage can have taken the messages up to a sequence.
func (l *losses) closeAt(last uint64) {
	if l.isOpen && last > l.newest {
		l.damage[len(l.damage)-1].Lost = []filestore.Revisions{{First: l.newest + 1, Last: last}}
	}
	l.isOpen = false
}

// result returns the damage after the last block. Even an index does not tell where the stream has
// ended, because it can be stale.
func (l *losses) result() []filestore.Damage {
	l.closeAt(math.MaxUint64)
	return l.damage
}

// salvageBlock is readBlock for a block that can be corrupt.
func (d *directory) salvageBlock(p *pass, f file) (err error) {
	d.stored, err = readFile(f.path, maxBlock, d.stored)
	if IsUnreadable(err) {
		p.losses.add(NewDamage(f.path, 0, "skipped the file: %v", err))
		return nil
	}
	if err != nil {
		return err
	}
	b := blockOf(f.path, d.reader.config.Name, f.block, nil)
	content, isIntact := salvageContent(b, d.stored)
	if !isIntact {
		p.losses.add(NewDamage(f.path, 0, "kept the part of the compressed block that can be decoded"))
	}
	p.lastBlock = b
	p.blockBytes += int64(len(content))
	end := 0 // of the last record
	skipTo := func(at int) {
		if at > end {
			p.losses.add(NewDamage(f.path, int64(end), "skipped %d bytes", at-end))
		}
	}
	for at, rec := range b.intactRecords(content) {
		if rec.isMessage() && rec.Sequence <= p.losses.newest { // of an earlier version of the file
			continue
		}
		skipTo(at)
		end = at + recordLength(content[at:])
		if rec.isMessage() {
			p.losses.closeAt(rec.Sequence - 1)
			p.losses.newest = rec.Sequence
		}
		b.sum = [checksumSize]byte(content[end-checksumSize:])
		if err := p.onRecord(rec); err != nil {
			return err
		}
	}
	skipTo(len(content))
	return nil
}

// intactRecords yields the records in content that have a checksum of this block, with their
// offsets. It leaves the position of b unchanged.
//
// A value can imitate any number of long records, and each costs a checksum. To stay linear, the
// search gives up on lengths of a magnitude once they have wasted maxWaste passes over the content.
func (b *block) intactRecords(content []byte) iter.Seq2[int, *record] {
	const maxWaste = 16
	return func(yield func(int, *record) bool) {
		var wasted [bits.UintSize]int64 // bytes, by the magnitude of the length
		var rec record
		end := 0 // of the last record
		for at := 0; at+recordHeaderSize <= len(content); at = max(at+1, end) {
			length := recordLength(content[at:])
			if length < recordHeaderSize+checksumSize || length > len(content)-at {
				continue
			}
			candidate := content[at : at+length]
			waste := &wasted[bits.Len(uint(length))]
			if at > end && !isPlausible(candidate) || *waste > maxWaste*int64(len(content)) {
				continue
			}
			if !b.decode(candidate, &rec) {
				*waste += int64(length)
				continue
			}
			if !yield(at, &rec) {
				return
			}
			end = at + length
		}
	}
}

// isPlausible reports whether a record looks like a tombstone, or like the message of a bucket.
func isPlausible(encoded []byte) bool {
	body := encoded[recordHeaderSize:]
	return len(body) == checksumSize || bytes.HasPrefix(body, []byte("$KV."))
}

// decode reports whether encoded is an intact record of this block, and stores it in r.
func (b *block) decode(encoded []byte, r *record) bool {
	one := block{number: b.number, size: int64(len(encoded)), hash: b.hash, read: readerOf(encoded)}
	return one.next(r) == nil
}

// intactBytes returns the total length of the intact records in content.
func (b *block) intactBytes(content []byte) (n int) {
	for at := range b.intactRecords(content) {
		n += recordLength(content[at:])
	}
	return n
}
