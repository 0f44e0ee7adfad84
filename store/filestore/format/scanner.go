package format

import (
	"cmp"
	"errors"
	"io"

	"github.com/revkv/kv/store"
)

// A Scanner reads the frames of a segment in order.
type Scanner struct {
	*Reader
	Salt   uint32
	At     int64  // offset of the next frame
	Newest uint64 // the greatest revision so far; those that follow are greater

	frame Frame
}

// A Frame has the records and tombstones of an append. It is valid until the next call of Next.
type Frame struct {
	Entries  []Entry
	Trimmed  []uint64
	Unsynced int64 // bytes before the frame that may not have been durable when it was written
}

// Next returns the next frame. It returns io.EOF at the end of the file, before an index, and where
// only zeros follow. For other bytes the error matches store.ErrCorrupt, and the scanner does not
// move: see [Scanner.Torn] and [Scanner.Skip]. If the head of a damaged frame is intact, Next also
// returns the records before the damage.
func (s *Scanner) Next() (*Frame, error) {
	f, err := s.Try()
	if errors.Is(err, store.ErrCorrupt) {
		if empty, readErr := s.zerosFrom(s.At); readErr != nil {
			return nil, readErr
		} else if empty {
			return nil, io.EOF
		}
	}
	return f, err
}

// NextSealed is Next where frames fill the reader: only its end is that of the frames.
func (s *Scanner) NextSealed() (*Frame, error) {
	f, err := s.Next()
	if err == io.EOF && s.At < s.Size {
		err = s.Corrupt(s.At, "expected a frame, found other bytes")
	}
	return f, err
}

// ErrTorn is the error of NextActive at a torn tail.
var ErrTorn = errors.New("format: torn tail")

// NextActive is Next for an active segment, which can end with [ErrTorn].
func (s *Scanner) NextActive() (*Frame, error) {
	f, err := s.Next()
	if errors.Is(err, store.ErrCorrupt) {
		if torn, readErr := s.Torn(); torn || readErr != nil {
			return nil, cmp.Or(readErr, ErrTorn)
		}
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
	f.Entries, f.Trimmed, f.Unsynced = f.Entries[:0], f.Trimmed[:0], h.unsynced
	if err := s.parse(f, buf); err != nil {
		s.buf = nil // the keys of f stay valid while the damage is examined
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
		if len(buf) > checksumLen && buf[checksumLen] == tombstones {
			trimmed, n, err := parseTombstones(buf)
			if err != nil {
				return s.Corrupt(at, "%v", err)
			}
			f.Trimmed, length = append(f.Trimmed, trimmed...), n
		} else {
			e, _, err := parseRecord(buf)
			if err != nil {
				return s.Corrupt(at, "%v", err)
			}
			if e.Revision <= newest {
				return s.Corrupt(at, "expected a revision above %d, found %d", newest, e.Revision)
			}
			e.Offset, newest, length = at, e.Revision, int(e.Size())
			f.Entries = append(f.Entries, e)
		}
		at += int64(length)
		buf = buf[length:]
	}
	s.Newest = newest
	return nil
}

// Skip moves the scanner to the next valid head after the damage, or to the end of the file.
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

// Torn reports whether the damage at the scanner can be a torn tail: an append that a crash has
// interrupted. It cannot if a later frame says that the file was durable beyond the damage:
//
//	                    At          later
//	file    frame frame ??????????? frame
//	durable |-----------------|           when the later frame was written: damage
//	durable |----------|                  when the later frame was written: a torn tail
func (s *Scanner) Torn() (bool, error) {
	for later := (Scanner{Reader: s.Reader, Salt: s.Salt, At: s.At}); ; {
		if err := later.Skip(); err != nil || later.At == s.Size {
			return err == nil, err
		}
		buf, err := s.Bytes(later.At, headLen)
		if err != nil {
			return false, err
		}
		if h, _ := parseHead(buf, s.Salt, later.At); later.At-h.unsynced > s.At {
			return false, nil
		}
	}
}
