package page

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/revkv/kv"
	"github.com/revkv/kv/cmd/kv/internal/backend"
	"github.com/revkv/kv/internal/outer/share"
	"github.com/revkv/kv/kvhttp"
)

// A request is an HTTP request about a bucket, with its parsed parameters.
type request struct {
	*http.Request
	url.Values // the query

	bucket backend.Local
	status kv.Status
	key    string
	stamp  backend.Stamp

	// Revisions from the query; 0 if absent.
	at, newest         uint64 // of the bucket: the one to show, and the newest shown
	revision, from, to uint64 // of the key; in a chart, from and to are times
	last               uint64 // the newest revision of the key that the page has shown
}

// parse parses the parameters of a request and opens its bucket.
func (s *Server) parse(sent *http.Request) (r *request, err error) {
	r = &request{Request: sent, Values: sent.URL.Query()}
	r.key = r.Get("key")
	r.stamp.Given = s.Headers
	for _, p := range []struct {
		name  string
		value *uint64
	}{
		{"at", &r.at}, {"newest", &r.newest}, {"revision", &r.revision},
		{"from", &r.from}, {"to", &r.to}, {"last", &r.last},
	} {
		*p.value, err = number(r.Values, p.name)
		if err != nil {
			return nil, err
		}
	}
	if err := s.source.Outage(); err != nil {
		return nil, err
	}
	r.bucket.Bucket, err = s.source.Engine(r.Context(), r.Get("bucket"))
	if err != nil {
		return nil, err
	}
	r.status, err = r.bucket.Status(r.Context())
	if err != nil {
		return nil, err
	}
	r.at = min(r.at, r.status.Newest) // a bookmark can predate the recreation of its bucket
	return r, nil
}

// number returns a parameter, or 0 if it is missing.
func number(parameters url.Values, name string) (uint64, error) {
	n, err := strconv.ParseUint(parameters.Get(name), 10, 64)
	if err != nil && parameters.Has(name) {
		return 0, requestErrorf("%s is not a number: %q", name, parameters.Get(name))
	}
	return n, nil
}

// time returns a parameter, or the zero time if it is empty.
func (r *request) time(name string) (time.Time, error) {
	if r.Get(name) == "" {
		return time.Time{}, nil
	}
	t, err := time.Parse(time.RFC3339, r.Get(name))
	if err != nil {
		return t, requestErrorf("%s is not a time: %q", name, r.Get(name))
	}
	return t, nil
}

// handle returns a handler that responds with the result of f.
func (s *Server) handle(f func(*request) (any, error)) http.HandlerFunc {
	return func(w http.ResponseWriter, sent *http.Request) {
		var result any
		respond := func(ctx context.Context) error {
			r, err := s.parse(sent.WithContext(ctx))
			if err != nil {
				return err
			}
			result, err = f(r)
			if errors.Is(err, kv.ErrBucketFull) && r.status.Values > r.status.Keys+r.status.Markers {
				return fmt.Errorf("%w. The history counts too. In Settings, raise the size limit or lower the history", err)
			}
			return err
		}
		var err error
		if sent.Method == http.MethodGet {
			err = s.source.WhileConnected(sent.Context(), respond)
		} else {
			// A write is not interrupted, because only its own error tells whether it might have been stored.
			err = respond(sent.Context())
		}
		send(w, result, err)
	}
}

// A failure is the JSON form of an error.
type failure struct {
	Error string `json:"error"`
	// NotJSON means that the page can offer to save the value as text.
	NotJSON bool `json:"not_json,omitempty"`
	// NotKept means that the history does not reach far enough, so that the page offers the backup.
	NotKept bool `json:"not_kept,omitempty"`

	// See rollbackError.
	Keys    []string `json:"keys,omitempty"`
	Written int      `json:"written,omitempty"`
}

// send writes a response: a file as it is, and other results and errors as JSON.
func send(w http.ResponseWriter, result any, err error) {
	if f, ok := result.(file); ok && err == nil {
		f.send(w)
		return
	}
	w.Header().Set("Content-Type", "application/json")
	if err != nil {
		f := failure{Error: strings.TrimPrefix(err.Error(), "kv: ")}
		if e, ok := errors.AsType[rollbackError](err); ok {
			f.Keys = e.keys
			f.Written = e.written
		}
		_, f.NotKept = errors.AsType[notKeptError](err)
		_, f.NotJSON = errors.AsType[notJSONError](err)
		w.WriteHeader(httpStatus(err))
		result = f
	}
	_ = json.NewEncoder(w).Encode(result) // fails only if the browser has disconnected
}

// httpStatus returns the status code of an error. The page reacts to conflicts, locks,
// rejections and unknown outcomes.
func httpStatus(err error) int {
	_, invalid := errors.AsType[requestError](err)
	_, stale := errors.AsType[staleSettingError](err)
	switch {
	case invalid:
		return http.StatusBadRequest
	case stale, errors.Is(err, kv.ErrRevisionMismatch):
		return http.StatusConflict
	case errors.Is(err, kv.ErrLocked), errors.Is(err, errServiceStopped): // the page reloads its state
		return http.StatusLocked
	case errors.Is(err, share.ErrRejected):
		return http.StatusUnprocessableEntity
	}
	return kvhttp.Status(err)
}

// An unknownOutcome is the error of a write that may have been stored.
type unknownOutcome struct{ error }

func (unknownOutcome) Is(target error) bool { return target == kv.ErrOutcomeUnknown }

// A requestError reports invalid input. The page shows it as it is, so it is a whole sentence.
type requestError string

func (e requestError) Error() string { return string(e) }

func requestErrorf(format string, args ...any) error {
	return requestError(fmt.Sprintf(format, args...))
}
