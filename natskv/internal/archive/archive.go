// Package archive reads and writes the streams in which a NATS server backs up its own streams.
//
// Servers from 2.15 write a list of messages, and older ones a tar archive with the blocks of their file
// store. Both are compressed with S2. [Open] tells them apart by their content, because tools give them
// various names. [Writer] writes the newer one.
//
//	arc.go     the list of messages
//	tar.go     the tar archive
//	block.go   the blocks in it
//	state.go   which messages of the blocks are left
package archive

import (
	"bufio"
	"errors"
	"fmt"
	"io"

	"github.com/klauspost/compress/s2"

	"github.com/revkv/kv/store"
)

// A Message is one message of a stream.
type Message struct {
	Subject  string
	Sequence uint64
	Time     int64  // in nanoseconds since 1970
	Header   []byte // as in the protocol, or empty
	Data     []byte
}

// Errors for messages that a server has stored in a form that only it can read.
var (
	ErrEncrypted  = errors.New("the messages are encrypted")
	ErrCompressed = errors.New("the messages are compressed by the server")
)

// A Reader reads a backup.
type Reader struct {
	name  string
	input io.ReadSeeker
	arc   bool

	last uint64 // the newest sequence, deleted or not

	// Of a tar archive:
	stream struct {
		Name  string `json:"name"`
		Depth int    `json:"max_msgs_per_subject"`
	}
	block *block                                // the last one that was read
	left  func(block int, sequence uint64) bool // the message was not deleted: see state.go
}

// Open reads what a backup says of itself. It reads the whole input if that is a tar archive. name is the
// name of the input for errors.
func Open(name string, input io.ReadSeeker) (*Reader, error) {
	r := &Reader{name: name, input: input}
	in, err := r.rewind()
	if err != nil {
		return nil, err
	}
	begin, err := in.Peek(len(magic))
	if r.arc = string(begin) == magic; r.arc {
		return r, r.readState(in)
	}
	if err != nil {
		return nil, in.failed(err)
	}
	return r, r.survey(in)
}

// Last returns the newest sequence that the stream had, deleted or not.
func (r *Reader) Last() uint64 { return r.last }

// Each calls f with the messages in ascending order, until f returns an error.
func (r *Reader) Each(f func(*Message) error) error {
	in, err := r.rewind()
	if err != nil {
		return err
	}
	read := r.readTar
	if r.arc {
		read = r.readArc
	}
	last := uint64(0)
	return read(in, func(m *Message) error {
		if m.Sequence <= last {
			return in.corrupt("expected a message after %d, found %d", last, m.Sequence)
		}
		last = m.Sequence
		return f(m)
	})
}

// An input is the uncompressed stream.
type input struct {
	*bufio.Reader
	name string
	raw  *counter
}

// A counter counts what was read, and keeps the error.
type counter struct {
	io.Reader
	n   int64
	err error
}

func (c *counter) Read(p []byte) (int, error) {
	n, err := c.Reader.Read(p)
	c.n += int64(n)
	if err != nil && err != io.EOF {
		c.err = err
	}
	return n, err
}

// rewind begins to read from the start.
func (r *Reader) rewind() (*input, error) {
	if _, err := r.input.Seek(0, io.SeekStart); err != nil {
		return nil, err
	}
	raw := &counter{Reader: s2.NewReader(r.input)}
	return &input{bufio.NewReaderSize(raw, 1<<16), r.name, raw}, nil
}

// corrupt returns the error for damage at the current offset in the uncompressed stream.
func (in *input) corrupt(format string, args ...any) error {
	return &store.CorruptError{File: in.name, Offset: in.raw.n - int64(in.Buffered()), Reason: fmt.Sprintf(format, args...)}
}

// failed returns the error of a read. Everything but an error of the underlying file is damage.
func (in *input) failed(err error) error {
	switch {
	case errors.Is(err, io.EOF), errors.Is(err, io.ErrUnexpectedEOF):
		return in.corrupt("the backup ends early")
	case in.raw.err == nil: // of a decoder
		return in.corrupt("expected a stream: %v", err)
	case errors.Is(err, s2.ErrCorrupt), errors.Is(err, s2.ErrCRC), errors.Is(err, s2.ErrUnsupported), errors.Is(err, s2.ErrTooLarge):
		return in.corrupt("it is not a backup, or damaged: %v", err)
	}
	return fmt.Errorf("read %s: %w", in.name, err)
}

// read reads n bytes of r, which is in or a part of it. A wrong length costs no more memory than the input has.
func (in *input) read(r io.Reader, n int) (b []byte, err error) {
	for len(b) < n {
		more := min(n-len(b), 1<<20)
		b = append(b, make([]byte, more)...)
		if _, err := io.ReadFull(r, b[len(b)-more:]); err != nil {
			return nil, in.failed(err)
		}
	}
	return b, nil
}
