package load

import (
	"bytes"
	"encoding/json"
	"strconv"
	"time"
)

// A Revision holds the fields that a file of kv has for a pair, apart from its key and value.
type Revision struct {
	Number   uint64              `json:"revision"` // 0 in a line that was added by hand
	Created  exportTime          `json:"created"`
	Deadline exportTime          `json:"deadline"` // in an export: of the key's own TTL
	Expires  exportTime          `json:"expires"`  // in the output of --json: of any TTL
	Headers  map[string][]string `json:"headers"`
}

// revisionFields are the fields that are omitted without Options.Revisions.
var revisionFields = []string{"deadline", "expires", "headers"}

// An exportTime is a time in one of the forms that "kv import" reads. Without a zone it is UTC.
type exportTime struct{ time.Time }

func (t *exportTime) UnmarshalJSON(data []byte) error {
	for _, layout := range []string{"2006-01-02 15:04:05Z07:00", "2006-01-02T15:04:05", time.DateTime, "2006-01-02 15:04", time.DateOnly} {
		if parsed, err := time.Parse(layout, string(bytes.Trim(data, `"`))); err == nil {
			t.Time = parsed
			return nil
		}
	}
	return t.Time.UnmarshalJSON(data)
}

// readRevision returns the revision in a record of kv, or nil if the record has none of its fields.
// Without Options.Revisions only the number is read, so that other fields cannot cause an error.
func (f *File) readRevision(line int, fields map[string]any) (*Revision, error) {
	if r := f.plainRevision(fields); r != nil {
		return r, nil
	}
	names := []string{"revision"}
	if f.Revisions {
		names = append(append(names, "created"), revisionFields...)
	}
	present := map[string]any{}
	for _, name := range names {
		if value := fields[name]; value != nil {
			present[name] = value
		}
	}
	if f.Format != KV || len(present) == 0 {
		return nil, nil
	}
	var r Revision
	encoded, err := json.Marshal(present)
	if err == nil {
		err = json.Unmarshal(encoded, &r)
	}
	if err != nil && f.Revisions {
		return nil, lineErrorf(line, "the revision, a time or the headers are invalid: %v", err)
	}
	return &r, nil
}

// plainRevision is readRevision for a record as kv writes it, in a fraction of the time
// (BenchmarkLoadOfEdits). It returns nil for all others.
func (f *File) plainRevision(fields map[string]any) *Revision {
	number, _ := fields["revision"].(json.Number)
	if f.Format != KV || number == "" {
		return nil
	}
	n, err := strconv.ParseUint(number.String(), 10, 64)
	if err != nil {
		return nil
	}
	r := &Revision{Number: n}
	if !f.Revisions {
		return r
	}
	hasTimes := r.Created.setPlain(fields["created"]) && r.Deadline.setPlain(fields["deadline"]) && r.Expires.setPlain(fields["expires"])
	if !hasTimes {
		return nil
	}
	if headers := fields["headers"]; headers != nil && json.Unmarshal(appendJSON(nil, headers), &r.Headers) != nil {
		return nil
	}
	return r
}

// setPlain reports whether a field is missing or has a time in RFC 3339, and sets that time.
func (t *exportTime) setPlain(field any) bool {
	text, isString := field.(string)
	return field == nil || isString && t.UnmarshalText([]byte(text)) == nil
}
