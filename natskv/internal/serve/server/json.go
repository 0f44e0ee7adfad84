package server

import (
	"bytes"
	"context"
	"encoding/json"
	"slices"

	"github.com/revkv/kv"
	"github.com/revkv/kv/natskv/internal/jserr"
	"github.com/revkv/kv/natskv/internal/serve/broker"
)

// A request is a JSON request.
type request struct {
	from     *broker.Conn
	subject  string // without "$JS.API."
	stream   string
	consumer string
	body     []byte
	then     func() // if not nil, called after the response is sent
}

// A bodyRule says which bodies a kind of request accepts.
type bodyRule int

const (
	optionalJSON bodyRule = iota // JSON or empty
	requiredJSON                 // JSON with at least one field
	lenientJSON                  // JSON; anything else counts as empty
	noBody                       // empty
)

// check returns the body for the handler, or the error of nats-server.
func (rule bodyRule) check(body []byte) ([]byte, error) {
	body = bytes.TrimSpace(body)
	isEmpty := len(body) == 0 || body[0] == '{' && string(bytes.TrimSpace(body[1:])) == "}"
	switch {
	case rule == noBody && !isEmpty:
		return nil, jserr.New(400, jserr.CodeNotEmptyRequest, "expected an empty request payload")
	case rule == requiredJSON && isEmpty:
		return nil, jserr.ErrBadRequest
	case rule == lenientJSON && !isEmpty && body[0] != '{' && body[0] != '[':
		return nil, nil
	}
	return body, nil
}

// read decodes the body into v. An empty body leaves v unchanged. Unknown fields are an error, as
// on nats-server, so no part of a request is ignored.
func (r *request) read(v any) error {
	if len(r.body) == 0 {
		return nil
	}
	d := json.NewDecoder(bytes.NewReader(r.body))
	d.DisallowUnknownFields()
	if err := d.Decode(v); err != nil {
		return jserr.New(400, jserr.CodeInvalidJSON, "invalid JSON: "+err.Error())
	}
	return nil
}

// readFor returns the bucket of a request, and decodes the body into v.
func (a *api) readFor(ctx context.Context, r *request, v any) (*kv.Bucket, error) {
	b, err := a.bucket(ctx, r.stream)
	if err != nil {
		return nil, err
	}
	return b, r.read(v)
}

// A response is a JSON object. A handler returns a struct, fields, or several of them joined.
type (
	fields map[string]any
	joined []any
)

var success = fields{"success": true}

// MarshalJSON returns one object with the fields of all elements.
func (j joined) MarshalJSON() ([]byte, error) {
	var members [][]byte
	for _, object := range j {
		encoded, err := json.Marshal(object)
		if err != nil {
			return nil, err
		}
		members = append(members, encoded[1:len(encoded)-1]) // without the braces
	}
	return slices.Concat([]byte("{"), bytes.Join(members, []byte(",")), []byte("}")), nil
}

// encodeResponse returns a response of the given kind with err, or with the result if err is nil.
func encodeResponse(kind string, result any, err error) []byte {
	if err != nil {
		result = fields{"error": jserr.From(err)}
	}
	parts, ok := result.(joined) // package json would scan a nested result again (BenchmarkTest)
	if !ok {
		parts = joined{result}
	}
	header := fields{"type": "io.nats.jetstream.api.v1." + kind + "_response"}
	encoded, err := append(joined{header}, parts...).MarshalJSON()
	if err != nil {
		return encodeResponse(kind, nil, err)
	}
	return encoded
}

// newPage returns a page of a listing, and the fields of the response that describe it. An empty
// page is nil.
func newPage[T any](all []T, offset, limit int) (page fields, items []T) {
	offset = min(max(offset, 0), len(all))
	end := min(offset+limit, len(all))
	if offset < end {
		items = all[offset:end]
	}
	return fields{"total": len(all), "offset": offset, "limit": limit}, items
}
