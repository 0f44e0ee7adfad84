package archive

import (
	"cmp"
	"encoding/binary"
	"encoding/json"
	"io"

	"github.com/klauspost/compress/s2"
)

// The newer format is a list of entries after a magic number. The first is the state of the stream, consumers
// follow, then the messages. An entry without fields ends the list. Each has
//
//	uvarint   length of the name
//	varint    time
//	uvarint   sequence; 0 if the entry is no message
//	uvarint   length of the headers
//	uvarint   length of the data
//	          name, headers, data
const (
	magic     = "NATSARC1"
	stateName = "state.json"
	maxName   = 1 << 20
	maxEntry  = 1 << 27 // more than the longest value
)

// entry reads an entry. Its name is the Subject.
func (in *input) entry() (m Message, err error) {
	number := func() (n uint64) {
		if err == nil {
			n, err = binary.ReadUvarint(in)
		}
		return n
	}
	name := number()
	if err == nil {
		m.Time, err = binary.ReadVarint(in)
	}
	m.Sequence = number()
	header, data := number(), number()
	if err != nil {
		return m, in.failed(err)
	}
	if name > maxName || header > maxEntry || data > maxEntry {
		return m, in.corrupt("expected a message, found other bytes")
	}
	b, err := in.read(in, int(name+header+data))
	if err == nil {
		m.Subject, m.Header, m.Data = string(b[:name]), b[name:name+header], b[name+header:]
	}
	return m, err
}

// readState reads the first entry.
func (r *Reader) readState(in *input) error {
	if _, err := in.Discard(len(magic)); err != nil {
		return in.failed(err)
	}
	m, err := in.entry()
	if err != nil {
		return err
	}
	if m.Subject != stateName || m.Sequence != 0 {
		return in.corrupt("expected %s, found %.40q", stateName, m.Subject)
	}
	var state struct {
		Last uint64 `json:"last_seq"`
	}
	if err := json.Unmarshal(m.Data, &state); err != nil {
		return in.corrupt("expected the state of the stream: %v", err)
	}
	r.last = state.Last
	return nil
}

func (r *Reader) readArc(in *input, f func(*Message) error) error {
	err := r.readState(in)
	for err == nil {
		var m Message
		switch m, err = in.entry(); {
		case err != nil:
		case m.Sequence > r.last:
			return in.corrupt("expected a message up to %d, found %d", r.last, m.Sequence)
		case m.Sequence > 0:
			err = f(&m)
		case m.Subject == "" && m.Time == 0 && len(m.Header)+len(m.Data) == 0: // the end; others are consumers
			return nil
		}
	}
	return err
}

// A Writer writes a backup.
type Writer struct {
	output *s2.Writer
	buf    []byte // not written yet
}

// NewWriter begins a backup. The state is written as JSON. It has at least the fields first_seq, the sequence of the
// first message, and last_seq, the newest sequence that the stream had, deleted or not.
func NewWriter(output io.Writer, state any) (*Writer, error) {
	text, err := json.Marshal(state)
	if err != nil {
		return nil, err
	}
	w := &Writer{s2.NewWriter(output, s2.WriterConcurrency(1)), []byte(magic)}
	return w, w.Write(&Message{Subject: stateName, Data: text})
}

// Write adds a message. Sequences rise.
func (w *Writer) Write(m *Message) error {
	b := binary.AppendUvarint(w.buf, uint64(len(m.Subject)))
	b = binary.AppendVarint(b, m.Time)
	b = binary.AppendUvarint(b, m.Sequence)
	b = binary.AppendUvarint(b, uint64(len(m.Header)))
	b = binary.AppendUvarint(b, uint64(len(m.Data)))
	b = append(append(append(b, m.Subject...), m.Header...), m.Data...)
	w.buf = b[:0]
	_, err := w.output.Write(b)
	return err
}

// Close ends the backup. It does not close the output.
func (w *Writer) Close() error { return cmp.Or(w.Write(&Message{}), w.output.Close()) }
