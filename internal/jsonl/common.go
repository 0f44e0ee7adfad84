package jsonl

import (
	"bytes"
	"encoding/base64"
	"strconv"
	"time"
	"unicode/utf8"

	"github.com/revkv/kv/internal/jsonstring"
	"github.com/revkv/kv/store"
)

// This file writes and reads the common line without reflection: a revision without flags
// (BenchmarkWriter, BenchmarkReader).

// appendCommon appends what a json.Encoder writes for the line of a revision without flags.
func appendCommon(to []byte, r *store.Record) []byte {
	to = strconv.AppendUint(append(to, `{"revision":`...), r.Revision, 10)
	to = jsonstring.Append(append(to, `,"key":`...), r.Key)
	to = jsonstring.Append(append(to, `,"operation":`...), operations[r.Operation])
	to = appendTime(append(to, `,"created":`...), r.Created)
	if r.Deadline != 0 {
		to = appendTime(append(to, `,"deadline":`...), r.Deadline)
	}
	switch {
	case r.Operation != store.Put:
	case utf8.Valid(r.Value):
		to = jsonstring.Append(append(to, `,"value":`...), r.Value)
	default:
		to = base64.StdEncoding.AppendEncode(append(to, `,"base64":"`...), r.Value)
		to = append(to, '"')
	}
	return append(to, "}\n"...)
}

func appendTime(to []byte, nanoseconds int64) []byte {
	to = time.Unix(0, nanoseconds).UTC().AppendFormat(append(to, '"'), time.RFC3339Nano)
	return append(to, '"')
}

// parseCommon parses most lines of appendCommon. If it is ok, parse has the same result.
func parseCommon(text []byte) (l line, ok bool) {
	f := fieldReader{rest: text}
	l.Revision = f.number(`{"revision":`)
	l.Key = f.text(`,"key":`)
	l.Operation = f.text(`,"operation":`)
	l.Created = f.moment(`,"created":`)
	l.Deadline = f.moment(`,"deadline":`)
	l.Value = f.text(`,"value":`)
	l.Base64 = f.text(`,"base64":`)
	if l.Revision == nil || string(f.rest) != "}\n" {
		return line{}, false
	}
	return l, true
}

// A fieldReader reads fields in a fixed order. Each method takes the text before the value, and
// returns nil if the field is not next. If the value is invalid, the rest becomes empty.
type fieldReader struct{ rest []byte }

func (f *fieldReader) number(before string) *uint64 {
	data, found := bytes.CutPrefix(f.rest, []byte(before))
	if !found {
		return nil
	}
	f.rest = bytes.TrimLeft(data, "0123456789")
	n, err := strconv.ParseUint(string(data[:len(data)-len(f.rest)]), 10, 64)
	if err != nil || data[0] == '0' {
		f.rest = nil
	}
	return &n
}

func (f *fieldReader) text(before string) *string {
	data, found := bytes.CutPrefix(f.rest, []byte(before))
	if !found {
		return nil
	}
	var text string
	text, f.rest, _ = jsonstring.Cut(data) // without a rest if it fails
	return &text
}

func (f *fieldReader) moment(before string) *moment {
	text := f.text(before)
	if text == nil {
		return nil
	}
	t, err := time.Parse(time.RFC3339, *text)
	if err != nil {
		f.rest = nil
	}
	return &moment{t}
}
