// Package kvjson writes entries as JSON that people and scripts can read. It is the form of
// "kv get --json" and its siblings.
//
//	{"bucket":"settings","key":"color","revision":2,"operation":"PUT","created":"2026-12-22T14:18:03Z","delta":0,"value":"blue"}
package kvjson

import (
	"encoding/base64"
	"time"
	"unicode/utf8"

	"github.com/revkv/kv"
)

// An Entry is the JSON form of a kv.Entry. Markers have neither Value nor Base64.
type Entry struct {
	Bucket    string    `json:"bucket"`
	Key       string    `json:"key"`
	Revision  uint64    `json:"revision"`
	Operation string    `json:"operation"` // PUT, DELETE or PURGE
	Created   time.Time `json:"created"`
	Expires   time.Time `json:"expires,omitzero"`
	Delta     uint64    `json:"delta"`

	Headers map[string][]string `json:"headers,omitempty"`

	Value  *string `json:"value,omitempty"`  // of a put, if it is UTF-8
	Base64 string  `json:"base64,omitempty"` // of any other put
}

// New returns the JSON form of an entry.
func New(e kv.Entry) Entry {
	// Listings and event streams write the same fields with jsonstring.AppendEntry.
	j := Entry{
		Bucket: e.Bucket, Key: e.Key, Revision: e.Revision, Operation: e.Operation.String(),
		Created: e.Created, Expires: e.Expires, Delta: e.Delta, Headers: e.Headers,
	}
	if e.Operation != kv.Put {
		return j
	}
	if value := string(e.Value); utf8.ValidString(value) {
		j.Value = &value
	} else {
		j.Base64 = base64.StdEncoding.EncodeToString(e.Value)
	}
	return j
}
