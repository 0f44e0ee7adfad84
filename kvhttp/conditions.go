package kvhttp

import (
	"errors"
	"net/http"
	"regexp"
	"strings"
	"time"

	"github.com/revkv/kv"
)

// setETag gives an answer the ETag of a revision, unless that is 0. It is the position of the revision in quotes. After a
// restore or a power cut, another value can get the revision that a client has seen, but not its position.
func (h *Handler) setETag(w http.ResponseWriter, revision uint64) {
	if revision > 0 {
		w.Header().Set("ETag", `"`+h.Bucket.Position(revision)+`"`)
	}
}

// entityTag matches an element of If-Match and If-None-Match. Some clients leave the quotes out.
var entityTag = regexp.MustCompile(`(W/)?"([^"]*)"|([^\s,"]+)`)

// match returns nil if one of the tags in a header is that of the newest revision of a key, and otherwise why the last one
// is not. A deleted key has the tag of its marker, and "*" stands for any value.
func (h *Handler) match(tags []string, op string, newest *kv.Entry, weak bool) error {
	var reason error = errOtherTag
	for _, tag := range entityTag.FindAllStringSubmatch(strings.Join(tags, ","), -1) {
		revision, err := h.Bucket.RevisionOf(tag[2] + tag[3])
		switch {
		case tag[3] == "*" && newest.Operation == kv.Put:
			return nil
		case tag[3] == "*":
			reason = errNoValue
		case err != nil || revision == 0: // of another bucket, or of another history of this one
			reason = errOtherTag
		case revision == newest.Revision && (weak || tag[1] == ""):
			return nil
		default:
			reason = &kv.RevisionError{
				Op: op, Bucket: h.Bucket.Name(), Key: newest.Key, Wanted: revision, Newest: newest.Revision, Err: kv.ErrRevisionMismatch,
			}
		}
	}
	return reason
}

// modified returns the Last-Modified of an entry: the second that follows it. So later changes have a later one.
func modified(e *kv.Entry) time.Time { return e.Created.Truncate(time.Second).Add(time.Second) }

// evaluate returns an error if the conditions of a request do not hold for an entry, which has no revision if the key has
// none. The answer gets the ETag of the entry. The order is that of RFC 9110, section 13.2.2.
func (h *Handler) evaluate(w http.ResponseWriter, r *http.Request, op string, e *kv.Entry) error {
	h.setETag(w, e.Revision)
	exists := e.Operation == kv.Put
	date := func(name string) (time.Time, bool) {
		t, err := http.ParseTime(r.Header.Get(name))
		return t, exists && err == nil
	}
	if tags := r.Header.Values("If-Match"); tags != nil {
		if err := h.match(tags, op, e, false); err != nil {
			return err
		}
	} else if t, ok := date("If-Unmodified-Since"); ok && modified(e).After(t) {
		return errModified
	}
	tags := r.Header.Values("If-None-Match")
	since, hasDate := date("If-Modified-Since")
	switch matches := exists && h.match(tags, op, e, true) == nil; {
	case matches && !isRead(r):
		return &kv.RevisionError{Op: op, Bucket: h.Bucket.Name(), Key: e.Key, Newest: e.Revision, Err: kv.ErrKeyExists}
	case matches, tags == nil && hasDate && isRead(r) && !modified(e).After(since) && !modified(e).After(time.Now()):
		return errNotModified
	}
	return nil
}

// write calls change with the newest revision of a key if the conditions of the request hold, and answers it.
func (h *Handler) write(w http.ResponseWriter, r *http.Request, op, key string, change func(tx *kv.Tx, newest uint64) error) error {
	if h.Conditional && r.Header.Get("If-Match") == "" && r.Header.Get("If-None-Match") != "*" {
		return errNoCondition
	}
	revision, err := h.Bucket.Transact(r.Context(), func(tx *kv.Tx) error {
		newest, err := tx.Newest(key)
		if err != nil && !errors.Is(err, kv.ErrKeyNotFound) {
			return err
		}
		if newest.Key = key; r.Method == http.MethodDelete && newest.Operation != kv.Put {
			_, err = tx.Get(key)
			return err // without a value, the conditions of a DELETE do not count
		}
		if err := h.evaluate(w, r, op, &newest); err != nil {
			return err
		}
		return change(tx, newest.Revision)
	})
	return h.written(w, revision, err)
}

// written answers a write.
func (h *Handler) written(w http.ResponseWriter, revision uint64, err error) error {
	if err == nil {
		h.setETag(w, revision)
		w.WriteHeader(http.StatusNoContent)
	}
	return err
}
