package message

import (
	"fmt"
	"time"

	"github.com/revkv/kv"
	"github.com/revkv/kv/internal/base/subject"
	"github.com/revkv/kv/internal/outer/onserver"
	"github.com/revkv/kv/natskv/internal/files/archive"
	"github.com/revkv/kv/natskv/internal/jserr"
	"github.com/revkv/kv/natskv/internal/serve/broker"
	"github.com/revkv/kv/store"
)

// EntryOf returns the entry of a record. Its Expires ignores the TTL of the bucket.
func EntryOf(bucket string, r *store.Record) kv.Entry {
	e := kv.Entry{
		Bucket:    bucket,
		Key:       r.Key,
		Revision:  r.Revision,
		Created:   time.Unix(0, r.Created),
		Operation: kv.Operation(r.Operation.Kind()),
	}
	e.Headers, e.Value = r.Split()
	if r.Deadline != 0 {
		e.Expires = time.Unix(0, r.Deadline)
	}
	return e
}

// RecordOf converts a message of a real server to a record, and reports whether the message is
// exempt from the bucket's TTL. prefix is the common prefix of the bucket's subjects.
func RecordOf(prefix string, m *archive.Message, headers broker.Headers) (r store.Record, never bool, err error) {
	key, ok := onserver.CutKey(m.Subject, prefix)
	if !ok {
		return r, false, jserr.Unsupported(fmt.Sprintf("subject %q", m.Subject),
			fmt.Sprintf("the subjects of the bucket begin with %q", prefix))
	}
	isLimitMarker := headers[ReasonHeader] != nil
	w := Message{Value: m.Data}
	w.Parse(headers) // the server has accepted them, so w.err is ignored
	r = store.Record{Revision: m.Sequence, Operation: store.Operation(w.Operation), Key: key, Created: m.Time}
	if w.Operation == kv.Put {
		r.Value = m.Data
	}
	r.SetHeaders(w.Headers)
	if subject.CheckKey(key) != "" {
		r.Operation |= store.ForeignKey
	}
	if w.TTL > 0 {
		if w.Operation == kv.Purge && !isLimitMarker {
			w.TTL -= explicitPurgeOffset
		}
		r.Deadline = m.Time + int64(w.TTL)
	}
	return r, w.neverExpires, nil
}

// ExactRecordOf is RecordOf with the deadline that revkv has stored in the message, if any. The
// headers that only revkv sets are removed from headers, and are not part of the record.
//
// ofOpenCluster says that the message is from a bucket of natskv.OpenCluster, and not from a plain
// bucket. The headers that describe its commit, such as the message ID, are then removed too. In a
// plain bucket, the message ID is the user's.
func ExactRecordOf(prefix string, m *archive.Message, headers broker.Headers, ofOpenCluster bool) (r store.Record, never bool, err error) {
	h := onserver.Header(headers)
	deadline, isExact := h.ExactDeadline(m.Time)
	deadlineFlags := h.DeadlineFlags()
	h.RemoveOwn()
	if ofOpenCluster {
		h.RemoveCommit()
	}
	r, never, err = RecordOf(prefix, m, headers)
	if isExact {
		r.Deadline = deadline
		r.Operation |= deadlineFlags
	}
	return r, never, err
}

// TimesOf returns a record without the value and the headers of an entry, whose Expires must be zero
// unless it has its own TTL.
func TimesOf(e *kv.Entry) *store.Record {
	r := &store.Record{Key: e.Key, Revision: e.Revision, Operation: store.Operation(e.Operation), Created: e.Created.UnixNano()}
	if !e.Expires.IsZero() {
		r.Deadline = e.Expires.UnixNano()
	}
	return r
}
