// Package kvhttp serves a bucket over HTTP, with the conditions and events that browsers know. It has
// a package of its own because it brings net/http.
//
//	mux.Handle("/settings/", http.StripPrefix("/settings/", &kvhttp.Handler{Bucket: b}))
//
//	GET /                 all entries as JSON: see package kvjson
//	GET /?prefix=eu.&after=eu.7&limit=100
//	GET /                 with Accept: text/event-stream: the entries, then each change
//	GET /color            the value
//	GET /color?revision=7 the value that the key had at an earlier revision of the bucket
//	GET /color?history    all revisions of the key as JSON
//	PUT /color            write a value
//	DELETE /color         delete it
//	POST /color?undo      take back the change that If-Match names
//
// # Conditions
//
// Each answer about a key has an ETag. With If-Match, a write succeeds only if the key has not changed
// since; with If-Match: *, only if it has a value; with If-None-Match: *, only if it has none. Otherwise
// the status is 412, and the ETag is that of the newest revision. [Status] lists the other errors.
//
// If-Unmodified-Since does the same with a date, in seconds. Reads understand these conditions too, and also
// If-Modified-Since, Range and If-Range.
//
// # Events
//
// A browser follows the bucket with an EventSource. The data of each event is an entry as JSON.
//
//	const events = new EventSource("/settings/")
//	events.onmessage = event => {
//		const entry = JSON.parse(event.data) // {"key": "color", "operation": "PUT", "value": "red", …}
//		versions[entry.key] = event.lastEventId
//		show(entry.key, entry.value) // a deleted key has no value
//	}
//	events.addEventListener("reset", clear)
//
// After a lost connection, the browser continues behind the last event. If the bucket does not have that revision any
// more, for example after a restore, or if the browser would miss a change, it gets an event "reset" and all entries. The event "ready" comes when it has the present
// state.
//
// The ID of an event is the ETag of its entry without the quotes. So a page can send it as the condition of a
// change, and overwrites nothing that it has not shown:
//
//	const headers = {"If-Match": `"${versions.color}"`}
//	const answer = await fetch("/settings/color", {method: "PUT", headers, body: "blue"})
//	if (answer.status == 412) { … } // there is a newer value
//
// The Shutdown of an http.Server ends the streams. Browsers connect again when the next server starts.
//
// The handler has no authentication. Put it behind that of your program.
package kvhttp

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"sync"
	"time"
	"unicode/utf8"

	"github.com/revkv/kv"
	"github.com/revkv/kv/kvjson"
)

// maxBody limits a value if the bucket has no MaxValueSize.
const maxBody = 64 << 20

// A Handler serves a bucket. Its fields must not change while it is in use.
type Handler struct {
	Bucket *kv.Bucket

	// Conditional rejects writes without a condition with the status 428. So no client overwrites a value
	// that it has not seen.
	Conditional bool

	mu      sync.Mutex
	running map[*http.Server]context.Context // ends with the Shutdown of the server
}

// ServeHTTP answers a request. The path is a key, with or without a slash in front of it. The first slash of a
// key such as /etc/hosts is written as %2F.
func (h *Handler) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	w.Header().Set("Cache-Control", "no-cache") // which means: ask whether the ETag is still right
	if err := h.serve(w, r); err != nil {
		h.fail(w, err)
	}
}

var errMethod = errors.New("method not allowed")

func (h *Handler) serve(w http.ResponseWriter, r *http.Request) error {
	key, err := url.PathUnescape(strings.TrimPrefix(r.URL.EscapedPath(), "/"))
	if err != nil {
		return &kv.KeyError{Op: "serve", Bucket: h.Bucket.Name(), Key: r.URL.Path, Err: kv.ErrInvalidKey}
	}
	query := r.URL.Query()
	isRead := r.Method == http.MethodGet || r.Method == http.MethodHead
	switch {
	case key == "" && isRead && strings.Contains(r.Header.Get("Accept"), "text/event-stream"):
		return h.events(w, r)
	case key == "" && isRead:
		return h.list(w, r)
	case key == "":
	case isRead && query.Has("history"):
		return h.history(w, r, key)
	case isRead:
		return h.get(w, r, key)
	case r.Method == http.MethodPut:
		return h.put(w, r, key)
	case r.Method == http.MethodDelete:
		return h.write(w, r, "delete", kv.DeleteOp(key), key)
	case r.Method == http.MethodPost && query.Has("undo"):
		return h.undo(w, r, key)
	}
	return errMethod
}

func (h *Handler) get(w http.ResponseWriter, r *http.Request, key string) error {
	var e kv.Entry
	var err error
	if at := r.FormValue("revision"); at == "" {
		e, err = h.Bucket.Get(r.Context(), key)
	} else {
		var revision uint64
		if revision, err = number("revision", at); err == nil {
			e, err = h.Bucket.GetAt(r.Context(), key, revision)
		}
	}
	if err != nil {
		return err
	}
	kind := "application/octet-stream"
	if utf8.Valid(e.Value) {
		kind = "text/plain; charset=utf-8"
	}
	if err := h.evaluate(w, r, "get", &e); err != nil {
		return err
	}
	w.Header().Set("Content-Type", kind)
	w.Header().Set("X-Content-Type-Options", "nosniff") // a value is never a page
	w.Header().Set("ETag", h.etag(e.Revision))
	changed := modified(&e)
	if changed.After(time.Now()) {
		changed = time.Time{} // the value can still change within its second
	}
	ranges := &http.Request{Method: r.Method, Header: http.Header{}}
	if r.Method == http.MethodGet { // HEAD has none
		ranges.Header["Range"], ranges.Header["If-Range"] = r.Header["Range"], r.Header["If-Range"]
	}
	http.ServeContent(w, ranges, "", changed, bytes.NewReader(e.Value))
	return nil
}

func (h *Handler) history(w http.ResponseWriter, r *http.Request, key string) error {
	history, err := h.Bucket.History(r.Context(), key)
	if err != nil {
		return err
	}
	w.Header().Set("ETag", h.etag(history[len(history)-1].Revision))
	list := newList(w)
	for _, e := range history {
		list.add(e)
	}
	return list.end()
}

func (h *Handler) list(w http.ResponseWriter, r *http.Request) error {
	opts := []kv.ListOption{kv.Prefix(r.FormValue("prefix")), kv.After(r.FormValue("after"))}
	if limit := r.FormValue("limit"); limit != "" {
		n, err := number("limit", limit)
		if err != nil {
			return err
		}
		opts = append(opts, kv.Limit(int(min(n, 1<<30))))
	}
	list := newList(w)
	for e, err := range h.Bucket.Entries(r.Context(), ">", opts...) {
		switch {
		case err != nil && list.n > 0:
			panic(http.ErrAbortHandler) // so that the client does not take the list for complete
		case err != nil:
			return err
		}
		list.add(e)
	}
	return list.end()
}

// A list writes entries as a JSON array, one at a time.
type list struct {
	w   http.ResponseWriter
	n   int
	err error
}

func newList(w http.ResponseWriter) *list { return &list{w: w} }

func (l *list) add(e kv.Entry) {
	if l.err != nil {
		return
	}
	separator := ",\n"
	if l.n == 0 {
		l.w.Header().Set("Content-Type", "application/json")
		separator = "[\n"
	}
	l.n++
	line, err := json.Marshal(kvjson.New(e))
	if err == nil {
		_, err = l.w.Write(append([]byte(separator), line...))
	}
	l.err = err
}

func (l *list) end() error {
	end := "\n]\n"
	if l.n == 0 {
		l.w.Header().Set("Content-Type", "application/json")
		end = "[]\n"
	}
	if l.err == nil {
		_, _ = io.WriteString(l.w, end) // a client that is gone needs no answer
	}
	return nil
}

func (h *Handler) put(w http.ResponseWriter, r *http.Request, key string) error {
	if r.Header.Get("Content-Range") != "" {
		return errPart
	}
	limit := int64(maxBody)
	if size := h.Bucket.Config().MaxValueSize; size > 0 {
		limit = int64(size)
	}
	value, err := io.ReadAll(http.MaxBytesReader(w, r.Body, limit))
	if err != nil {
		return err
	}
	return h.write(w, r, "update", kv.PutOp(key, value), key)
}

func (h *Handler) undo(w http.ResponseWriter, r *http.Request, key string) error {
	if r.Header.Get("If-Match") == "" {
		return errNoCondition
	}
	newest, err := h.Bucket.Newest(r.Context(), key)
	if err != nil && !errors.Is(err, kv.ErrKeyNotFound) {
		return err
	}
	newest.Key = key
	if err := h.evaluate(w, r, "undo", &newest); err != nil {
		return err
	}
	revision, err := h.Bucket.Undo(r.Context(), key, newest.Revision)
	return h.written(w, revision, err)
}

// Status returns the HTTP status for an error of package kv, and 200 for none.
//
//	400  the key, an option or the configuration is not valid
//	403  the bucket is a replica, which only its original changes
//	404  the key has no value, or the bucket is gone
//	409  the history does not go back so far, or has not come so far
//	412  the key exists, or has another revision
//	413  the value or the bucket would be too large
//	503  the disk is full, the database is closed or read-only, or the request has ended
//	500  every other error
func Status(err error) int {
	if err == nil {
		return http.StatusOK
	}
	if _, ok := errors.AsType[*http.MaxBytesError](err); ok {
		return http.StatusRequestEntityTooLarge
	}
	for _, s := range statuses {
		if errors.Is(err, s.err) {
			return s.status
		}
	}
	return http.StatusInternalServerError
}

var errPart = errors.New("Content-Range is not supported, since a PUT replaces the whole value")

var statuses = []struct {
	err    error
	status int
}{
	{errMethod, http.StatusMethodNotAllowed},
	{errNoCondition, http.StatusPreconditionRequired},
	{errNoValue, http.StatusPreconditionFailed},
	{errModified, http.StatusPreconditionFailed},
	{errNotModified, http.StatusNotModified},
	{errPart, http.StatusBadRequest},
	{io.ErrUnexpectedEOF, http.StatusBadRequest}, // of a body
	{kv.ErrInvalidKey, http.StatusBadRequest},
	{kv.ErrInvalidPattern, http.StatusBadRequest},
	{kv.ErrInvalidOption, http.StatusBadRequest},
	{kv.ErrInvalidConfig, http.StatusBadRequest},
	{kv.ErrInvalidBucketName, http.StatusBadRequest},
	{kv.ErrHistoryTooLarge, http.StatusBadRequest},
	{kv.ErrKeyExists, http.StatusPreconditionFailed},
	{kv.ErrRevisionMismatch, http.StatusPreconditionFailed},
	{kv.ErrKeyNotFound, http.StatusNotFound},
	{kv.ErrBucketNotFound, http.StatusNotFound},
	{kv.ErrBucketDeleted, http.StatusNotFound},
	{kv.ErrHistoryTrimmed, http.StatusConflict},
	{kv.ErrFutureRevision, http.StatusConflict},
	{kv.ErrValueTooLarge, http.StatusRequestEntityTooLarge},
	{kv.ErrBucketFull, http.StatusRequestEntityTooLarge},
	{kv.ErrNotWritten, http.StatusServiceUnavailable},
	{kv.ErrReplica, http.StatusForbidden},
	{kv.ErrReadOnly, http.StatusServiceUnavailable},
	{kv.ErrClosed, http.StatusServiceUnavailable},
	{context.Canceled, http.StatusServiceUnavailable},
	{context.DeadlineExceeded, http.StatusServiceUnavailable},
}

func (h *Handler) fail(w http.ResponseWriter, err error) {
	status, message := Status(err), err.Error()
	if large, ok := errors.AsType[*http.MaxBytesError](err); ok {
		message = fmt.Sprintf("kv: value too large: the limit is %d bytes", large.Limit)
	}
	if conflict, ok := errors.AsType[*kv.RevisionError](err); ok && status == http.StatusPreconditionFailed {
		if conflict.Newest > 0 {
			w.Header().Set("ETag", h.etag(conflict.Newest))
		}
		if conflict.Wanted == unknown {
			message = "If-Match is not an ETag of this bucket"
		}
	}
	if status == http.StatusNotModified {
		w.WriteHeader(status)
		return
	}
	if status == http.StatusMethodNotAllowed {
		w.Header().Set("Allow", "GET, HEAD, PUT, DELETE, POST")
	}
	http.Error(w, message, status)
}

func number(name, text string) (uint64, error) {
	n, err := strconv.ParseUint(text, 10, 64)
	if err != nil {
		return 0, &kv.OptionError{Op: "serve", Option: name, Reason: "is no positive number"}
	}
	return n, nil
}
