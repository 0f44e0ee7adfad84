package page

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strconv"
	"strings"

	"github.com/revkv/kv"
	"github.com/revkv/kv/cmd/kv/internal/backend"
	"github.com/revkv/kv/kvhttp"
)

// A request is one of the page, about a bucket.
type request struct {
	*http.Request
	url.Values // its parameters

	bucket backend.Local
	status kv.Status
	key    string

	// Revisions that are parameters, or 0.
	at, newest         uint64 // of the bucket: an earlier one, and the newest that the page has shown
	revision, from, to uint64 // of the key
	last               uint64 // the newest of the key that the page has shown
}

// parse returns a request with its numbers and its bucket.
func (s *Server) parse(sent *http.Request) (r *request, err error) {
	r = &request{Request: sent, Values: sent.URL.Query()}
	r.key = r.Get("key")
	for name, n := range map[string]*uint64{
		"at": &r.at, "newest": &r.newest, "revision": &r.revision, "from": &r.from, "to": &r.to, "last": &r.last,
	} {
		if *n, err = number(r.Values, name); err != nil {
			return nil, err
		}
	}
	if r.bucket.Bucket, err = s.source.Engine(r.Context(), r.Get("bucket")); err == nil {
		r.status, err = r.bucket.Status(r.Context())
	}
	r.at = min(r.at, r.status.Newest) // an old address can name a revision of a bucket that was created again
	return r, err
}

// number returns a parameter, or 0 if it is missing.
func number(parameters url.Values, name string) (uint64, error) {
	n, err := strconv.ParseUint(parameters.Get(name), 10, 64)
	if err != nil && parameters.Has(name) {
		return 0, requestErrorf("%s is not a number: %q", name, parameters.Get(name))
	}
	return n, nil
}

// answer returns a handler that sends the result of f.
func (s *Server) answer(f func(*request) (any, error)) http.HandlerFunc {
	return func(w http.ResponseWriter, sent *http.Request) {
		var result any
		r, err := s.parse(sent)
		if err == nil {
			result, err = f(r)
		}
		send(w, result, err)
	}
}

// A failure is an error as the page gets it.
type failure struct {
	Error  string `json:"error"`
	Newest uint64 `json:"newest,omitempty"` // revision of the key, after a conflict
}

// send sends a file, or as JSON another result or an error.
func send(w http.ResponseWriter, result any, err error) {
	if f, ok := result.(file); ok && err == nil {
		f.send(w)
		return
	}
	w.Header().Set("Content-Type", "application/json")
	if err != nil {
		f := failure{Error: strings.TrimPrefix(err.Error(), "kv: ")}
		if e, ok := errors.AsType[*kv.RevisionError](err); ok {
			f.Newest = e.Newest
		}
		switch { // the page reacts to conflicts and locks
		case errors.Is(err, kv.ErrRevisionMismatch):
			w.WriteHeader(http.StatusConflict)
		case errors.Is(err, kv.ErrLocked):
			w.WriteHeader(http.StatusLocked)
		case errors.Is(err, errRequest):
			w.WriteHeader(http.StatusBadRequest)
		default:
			w.WriteHeader(kvhttp.Status(err))
		}
		result = f
	}
	_ = json.NewEncoder(w).Encode(result) // the page has gone if this fails
}

// errRequest is an error of the page, or of a value that a person has typed.
var errRequest = errors.New("")

func requestErrorf(format string, args ...any) error {
	return fmt.Errorf("%w"+format, append([]any{errRequest}, args...)...)
}
