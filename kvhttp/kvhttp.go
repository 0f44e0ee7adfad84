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
// A key that expires has no event unless the bucket has limit markers. Its entry says when it "expires".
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
	"iter"
	"net/http"
	"net/url"
	"slices"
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

	running sync.Map // has a context for each *http.Server, which ends with its Shutdown
}

// ServeHTTP answers a request. The path is a key, with or without a slash in front of it. The first slash of a
// key such as /etc/hosts is written as %2F.
func (h *Handler) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	w.Header().Set("Cache-Control", "no-cache") // which means: ask whether the ETag is still right
	err := h.serve(w, r)
	if large, ok := errors.AsType[*http.MaxBytesError](err); ok {
		err = fmt.Errorf("kv: %w: the limit is %d bytes", kv.ErrValueTooLarge, large.Limit)
	}
	if err == errNotModified {
		w.WriteHeader(http.StatusNotModified)
	} else if err != nil {
		http.Error(w, err.Error(), Status(err))
	}
}

func (h *Handler) serve(w http.ResponseWriter, r *http.Request) error {
	key, err := url.PathUnescape(strings.TrimPrefix(r.URL.EscapedPath(), "/"))
	if err != nil {
		return &kv.KeyError{Op: "serve", Bucket: h.Bucket.Name(), Key: r.URL.Path, Err: kv.ErrInvalidKey}
	}
	query := r.URL.Query()
	switch {
	case key == "" && isRead(r) && strings.Contains(r.Header.Get("Accept"), "text/event-stream"):
		return h.events(w, r)
	case key == "" && isRead(r):
		return h.list(w, r)
	case key == "":
	case isRead(r) && query.Has("history"):
		return h.history(w, r, key)
	case isRead(r):
		return h.get(w, r, key)
	case r.Method == http.MethodPut:
		return h.put(w, r, key)
	case r.Method == http.MethodDelete:
		return h.write(w, r, "delete", key, func(tx *kv.Tx, _ uint64) error { return tx.Delete(key) })
	case r.Method == http.MethodPost && query.Has("undo") && r.Header.Get("If-Match") == "":
		return errNoCondition
	case r.Method == http.MethodPost && query.Has("undo"):
		return h.write(w, r, "undo", key, func(tx *kv.Tx, newest uint64) error { return tx.Undo(key, newest) })
	}
	w.Header().Set("Allow", "GET, HEAD, PUT, DELETE, POST")
	return errMethod
}

func isRead(r *http.Request) bool { return r.Method == http.MethodGet || r.Method == http.MethodHead }

func (h *Handler) get(w http.ResponseWriter, r *http.Request, key string) error {
	var e kv.Entry
	revision, given, err := number(r, "revision")
	if !given {
		e, err = h.Bucket.Get(r.Context(), key)
	} else if err == nil {
		e, err = h.Bucket.GetAt(r.Context(), key, revision)
	}
	if err == nil {
		err = h.evaluate(w, r, "get", &e)
	}
	if err != nil {
		return err
	}
	kind := "application/octet-stream"
	if utf8.Valid(e.Value) {
		kind = "text/plain; charset=utf-8"
	}
	w.Header().Set("Content-Type", kind)
	w.Header().Set("X-Content-Type-Options", "nosniff") // a value is never a page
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
	h.setETag(w, history[len(history)-1].Revision)
	return sendList(w, func(yield func(kv.Entry, error) bool) {
		slices.Values(history)(func(e kv.Entry) bool { return yield(e, nil) })
	})
}

func (h *Handler) list(w http.ResponseWriter, r *http.Request) error {
	opts := []kv.ListOption{kv.Prefix(r.FormValue("prefix")), kv.After(r.FormValue("after"))}
	if limit, given, err := number(r, "limit"); err != nil {
		return err
	} else if given {
		opts = append(opts, kv.Limit(int(min(limit, 1<<30))))
	}
	return sendList(w, h.Bucket.Entries(r.Context(), ">", opts...))
}

// sendList writes entries as a JSON array, one at a time.
func sendList(w http.ResponseWriter, entries iter.Seq2[kv.Entry, error]) error {
	w.Header().Set("Content-Type", "application/json")
	separator, end := "[\n", "[]\n"
	for e, err := range entries {
		if err != nil && separator == "[\n" {
			return err
		}
		if err != nil {
			panic(http.ErrAbortHandler) // so that the client does not take the list for complete
		}
		fmt.Fprintf(w, "%s%s", separator, entryJSON(e)) // if the client is gone, the context ends the listing
		separator, end = ",\n", "\n]\n"
	}
	fmt.Fprint(w, end)
	return nil
}

func entryJSON(e kv.Entry) []byte {
	data, _ := json.Marshal(kvjson.New(e)) // it has no types or times that fail
	return data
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
	conditional := h.Conditional || r.Header["If-Match"] != nil || r.Header["If-None-Match"] != nil || r.Header["If-Unmodified-Since"] != nil
	if !conditional && kv.CheckKey(key) == nil {
		revision, err := h.Bucket.Put(r.Context(), key, value) // shares a sync with others
		return h.written(w, revision, err)
	}
	return h.write(w, r, "update", key, func(tx *kv.Tx, newest uint64) error {
		if newest > 0 { // the rules for new keys do not apply
			return tx.Put(key, value, kv.AnyKey())
		}
		return tx.Put(key, value)
	})
}

// number returns a parameter that is a number.
func number(r *http.Request, name string) (n uint64, given bool, err error) {
	text := r.FormValue(name)
	if n, err = strconv.ParseUint(text, 10, 64); err != nil && text != "" {
		return 0, true, &kv.OptionError{Op: "serve", Option: name, Reason: "is no positive number"}
	}
	return n, text != "", nil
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
	if e, ok := errors.AsType[*requestError](err); ok {
		return e.status
	}
	_, tooLong := errors.AsType[*http.MaxBytesError](err)
	is := func(targets ...error) bool {
		return slices.ContainsFunc(targets, func(target error) bool { return errors.Is(err, target) })
	}
	switch {
	case is(kv.ErrInvalidKey, kv.ErrInvalidPattern, kv.ErrInvalidOption, kv.ErrInvalidConfig, kv.ErrInvalidBucketName, kv.ErrHistoryTooLarge),
		is(io.ErrUnexpectedEOF): // of a body
		return http.StatusBadRequest
	case is(kv.ErrKeyExists, kv.ErrRevisionMismatch):
		return http.StatusPreconditionFailed
	case is(kv.ErrKeyNotFound, kv.ErrBucketNotFound, kv.ErrBucketDeleted):
		return http.StatusNotFound
	case is(kv.ErrHistoryTrimmed, kv.ErrFutureRevision):
		return http.StatusConflict
	case is(kv.ErrValueTooLarge, kv.ErrBucketFull), tooLong:
		return http.StatusRequestEntityTooLarge
	case is(kv.ErrReplica):
		return http.StatusForbidden
	case is(kv.ErrNotWritten, kv.ErrReadOnly, kv.ErrClosed, context.Canceled, context.DeadlineExceeded):
		return http.StatusServiceUnavailable
	}
	return http.StatusInternalServerError
}

// A requestError is about HTTP, and not about the bucket.
type requestError struct {
	status int
	text   string
}

func (e *requestError) Error() string { return e.text }

var (
	errMethod      = &requestError{http.StatusMethodNotAllowed, "method not allowed"}
	errPart        = &requestError{http.StatusBadRequest, "Content-Range is not supported, since a PUT replaces the whole value"}
	errNotModified = &requestError{http.StatusNotModified, "not modified"}
	errModified    = &requestError{http.StatusPreconditionFailed, "the value was modified after the date of If-Unmodified-Since"}
	errNoValue     = &requestError{http.StatusPreconditionFailed, "If-Match: * is for a key that has a value"}
	errOtherTag    = &requestError{http.StatusPreconditionFailed, "If-Match is not an ETag of this bucket"}
	errNoCondition = &requestError{http.StatusPreconditionRequired, "If-Match is required, or for a new key If-None-Match: *"}
)
