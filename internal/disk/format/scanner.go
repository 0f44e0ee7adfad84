package format

import (
	"errors"
	"io"

	"github.com/revkv/kv/store"
)

// A Scanner reads the frames of a segment in order.
type Scanner struct {
	*Reader
	Salt   uint32
	At     int64  // offset of the next frame
	Newest uint64 // the greatest revision so far; later records must exceed it

	frame Frame
}

// A Frame holds the records and tombstones of an append. It is valid until the next call of Next.
type Frame struct {
	Entries  []Entry
	Trimmed  []uint64
	Unsynced int64 // bytes before the frame that may not have been durable when it was written
}

// Next returns the next frame. It returns io.EOF at the end of the file, before an index, and where
// only zeros follow. For other bytes the error matches store.ErrCorrupt, and the scanner does not
// move: see [Scanner.Torn] and [Scanner.Skip]. If the head of a corrupt frame is intact, Next also
// returns the records before the corruption.
func (s *Scanner) Next() (*Frame, error) {
	f, err := s.Try()
	if !errors.Is(err, store.ErrCorrupt) {
		return f, err
	}
	preallocated, readErr := s.onlyZerosFrom(s.At)
	switch {
	case readErr != nil:
		return nil, readErr
	case preallocated:
		return nil, io.EOF
	}
	return f, err
}

// NextSealed is like Next for a sealed segment, whose frames must extend to Size.
func (s *Scanner) NextSealed() (*Frame, error) {
	f, err := s.Next()
	if err == io.EOF && s.At < s.Size {
		err = s.Corrupt(s.At, "expected a frame, found other bytes")
	}
	return f, err
}

// ErrTorn is the error of NextActive at a torn tail.
var ErrTorn = errors.New("format: torn tail")

// NextActive is like Next for an active segment, which can end with [ErrTorn].
func (s *Scanner) NextActive() (*Frame, error) {
	f, err := s.Next()
	if !errors.Is(err, store.ErrCorrupt) {
		return f, err
	}
	torn, readErr := s.Torn()
	switch {
	case readErr != nil:
		return nil, readErr
	case torn:
		return nil, ErrTorn
	}
	return f, err
}

// Try is like Next, but reads less: where only zeros follow, the error matches store.ErrCorrupt.
func (s *Scanner) Try() (*Frame, error) {
	h, err := s.head()
	if err != nil {
		return nil, err
	}
	buf, err := s.Bytes(s.At+headLen, h.length)
	if err != nil {
		return nil, err
	}
	f := &s.frame
	*f = Frame{Entries: f.Entries[:0], Trimmed: f.Trimmed[:0], Unsynced: h.unsynced}
	if err := s.parse(f, buf); err != nil {
		s.buf = nil // keeps the keys of f valid during further reads
		return f, err
	}
	s.At += headLen + h.length
	return f, nil
}

// head reads the head of the next frame.
func (s *Scanner) head() (h head, err error) {
	if s.At == s.Size {
		return h, io.EOF
	}
	buf, err := s.Bytes(s.At, headLen)
	if err != nil {
		return h, err
	}
	h, ok := parseHead(buf, s.Salt, s.At)
	switch {
	case !ok:
		return h, s.Corrupt(s.At, "expected a frame, found other bytes")
	case h.kind == kindIndex:
		return h, io.EOF
	case h.length > min(s.Size, MaxEnd)-s.At-headLen:
		return h, s.Corrupt(s.At, "expected a frame of %d bytes, found the end of the file at byte %d", h.length, s.Size)
	}
	return h, nil
}

// parse decodes the records and tombstones of a frame.
func (s *Scanner) parse(f *Frame, buf []byte) error {
	newest := s.Newest
	for at := s.At + headLen; len(buf) > 0; {
		var length int
		if len(buf) > checksumLen && buf[checksumLen] == opTombstones {
			trimmed, n, err := parseTombstones(buf)
			if err != nil {
				return s.Corrupt(at, "%v", err)
			}
			f.Trimmed = append(f.Trimmed, trimmed...)
			length = n
		} else {
			var e Entry
			stored, n, err := e.parse(buf)
			if err == nil {
				err = e.checkValue(stored)
			}
			if err != nil {
				return s.Corrupt(at, "%v", err)
			}
			if e.Revision <= newest {
				return s.Corrupt(at, "expected a revision above %d, found %d", newest, e.Revision)
			}
			e.Offset = at
			newest = e.Revision
			length = n
			f.Entries = append(f.Entries, e)
		}
		at += int64(length)
		buf = buf[length:]
	}
	s.Newest = newest
	return nil
}

// Skip moves the scanner to the next valid head after the corruption, or to the end of the file.
func (s *Scanner) Skip() error {
	for s.At++; s.At+headLen <= s.Size; s.At++ {
		buf, err := s.Bytes(s.At, headLen)
		if err != nil {
			return err
		}
		if _, ok := parseHead(buf, s.Salt, s.At); ok {
			return nil
		}
	}
	s.At = s.Size
	return nil
}

// FindRecords returns the intact records in a corrupt part of a file, in which it tries every offset.
// Their keys are valid until r reads another part.
func FindRecords(r *Reader, start, end int64) (records []Entry, err error) {
	buf, err := r.Bytes(start, end-start)
	if err != nil {
		return nil, err
	}
	for at := 0; at < len(buf); {
		e := Entry{Offset: start + int64(at)}
		_, length, err := e.parse(buf[at:])
		if err != nil {
			at++
			continue
		}
		records = append(records, e)
		at += length
	}
	return records, nil
}

// Torn reports whether the invalid bytes at At can be a torn tail: an append that a crash has
// interrupted. They cannot if the head of a later frame says that they were durable:
//
//	                    At          later
//	file    frame frame ??????????? frame
//	durable |-----------------|           when the later frame was written: corruption
//	durable |----------|                  when the later frame was written: a torn tail
func (s *Scanner) Torn() (bool, error) {
	later := Scanner{Reader: s.Reader, Salt: s.Salt, At: s.At}
	for {
		if err := later.Skip(); err != nil {
			return false, err
		}
		if later.At == s.Size {
			return true, nil
		}
		buf, err := s.Bytes(later.At, headLen)
		if err != nil {
			return false, err
		}
		h, _ := parseHead(buf, s.Salt, later.At) // Skip has validated it
		if durableEnd := later.At - h.unsynced; durableEnd > s.At {
			return false, nil
		}
	}
}
