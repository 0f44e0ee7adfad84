package archive

import (
	"encoding/binary"
	"encoding/json"
	"io"

	"github.com/klauspost/compress/s2"
)

// The newer format is a magic number and a list of entries: the state of the stream, the consumers,
// and the messages. An entry whose fields are all zero terminates the list. An entry is
//
//	uvarint   length of the name
//	varint    time
//	uvarint   sequence; 0 if the entry is not a message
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
	header := number()
	data := number()
	if err != nil {
		return m, in.readError(err)
	}
	if name > maxName || header > maxEntry || data > maxEntry {
		return m, in.corrupt("expected a message, found other bytes")
	}
	b, err := in.read(nil, in, int(name+header+data))
	if err != nil {
		return m, err
	}
	m.Subject = string(b[:name])
	m.Header = b[name : name+header]
	m.Data = b[name+header:]
	return m, nil
}

// readState reads the first entry.
func (r *Reader) readState(in *input) error {
	if _, err := in.Discard(len(magic)); err != nil {
		return in.readError(err)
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
		Notes
	}
	if err := json.Unmarshal(m.Data, &state); err != nil {
		return in.corrupt("expected the state of the stream: %v", err)
	}
	r.last = state.Last
	r.Notes = state.Notes
	return nil
}

func (r *Reader) readArc(f func(*Message) error) error {
	in, err := r.rewind()
	if err != nil {
		return err
	}
	if err := r.readState(in); err != nil {
		return err
	}
	previous := uint64(0)
	for {
		m, err := in.entry()
		switch {
		case err != nil:
			return err
		case m.Sequence > r.last:
			return in.corrupt("expected a message up to %d, found %d", r.last, m.Sequence)
		case m.Sequence == 0 && m.Subject == "" && m.Time == 0 && len(m.Header)+len(m.Data) == 0:
			return nil // the end of the list
		case m.Sequence == 0:
			continue // a consumer
		case m.Sequence <= previous:
			return in.corrupt(outOfOrder, previous, m.Sequence)
		}
		previous = m.Sequence
		if !r.wants(m.Subject) {
			continue
		}
		if err := f(&m); err != nil {
			return err
		}
	}
}

// A Writer writes a backup.
type Writer struct {
	output *s2.Writer
	buf    []byte // not written yet
}

// NewWriter starts a backup. The state is encoded as JSON. It must have the fields first_seq, the
// sequence of the first message, and last_seq, the last sequence that the stream has assigned.
func NewWriter(output io.Writer, state any) (*Writer, error) {
	text, err := json.Marshal(state)
	if err != nil {
		return nil, err
	}
	w := &Writer{s2.NewWriter(output, s2.WriterConcurrency(1)), []byte(magic)}
	return w, w.Write(&Message{Subject: stateName, Data: text})
}

// Write adds a message. Sequences must ascend.
func (w *Writer) Write(m *Message) error {
	b := binary.AppendUvarint(w.buf, uint64(len(m.Subject)))
	b = binary.AppendVarint(b, m.Time)
	b = binary.AppendUvarint(b, m.Sequence)
	b = binary.AppendUvarint(b, uint64(len(m.Header)))
	b = binary.AppendUvarint(b, uint64(len(m.Data)))
	b = append(b, m.Subject...)
	b = append(b, m.Header...)
	b = append(b, m.Data...)
	w.buf = b[:0]
	_, err := w.output.Write(b)
	return err
}

// Close completes the backup. It does not close the output.
func (w *Writer) Close() error {
	if err := w.Write(&Message{}); err != nil {
		return err
	}
	return w.output.Close()
}
