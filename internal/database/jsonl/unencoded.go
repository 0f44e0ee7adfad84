package jsonl

import (
	"bytes"
	"io"

	"github.com/revkv/kv/store"
)

// An Unencoded is an export that a converter passes to an import in the same process. Only its first
// line is text. The revisions stay records, because encoding and parsing them would take most of the
// time (BenchmarkServerStore).
//
// As an io.Reader it yields the first line alone, which is an incomplete export.
type Unencoded struct {
	io.Reader
	next func() (store.Record, error)

	// HasExpiredMarkers is [Writer.NoteExpiredMarkers] for a converter that learns of them from the records.
	HasExpiredMarkers bool
}

// NewUnencoded returns an export with the line that writeHeader writes. next returns the records,
// which then belong to the import, and io.EOF after the last one.
func NewUnencoded(writeHeader func(*Writer) error, next func() (store.Record, error)) (*Unencoded, error) {
	var first bytes.Buffer
	w := NewWriter(&first)
	if err := writeHeader(w); err != nil {
		return nil, err
	}
	if err := w.buffer.Flush(); err != nil {
		return nil, err
	}
	return &Unencoded{Reader: &first, next: next}, nil
}

// TakeRecords makes Next return the records of an export instead of parsing lines. They are checked
// and numbered like lines.
func (r *Reader) TakeRecords(from *Unencoded) { r.unencoded = from }

func (r *Reader) nextUnencoded() (store.Record, error) {
	r.number++
	record, err := r.unencoded.next()
	if err != nil {
		return store.Record{}, err
	}
	if record.Operation == store.Put {
		err = checkRecord(&record, record.Deadline != 0, r.maxValue, r.extended)
	} else { // only a line has all rules for markers and headers
		l := lineOf(new(record))
		record, err = l.record(r.maxValue, r.extended)
	}
	if err != nil {
		return store.Record{}, r.Errorf("%v", err)
	}
	return r.inOrder(record)
}
