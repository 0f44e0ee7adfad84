package loading

import (
	"time"

	"github.com/revkv/kv"
	"github.com/revkv/kv/cmd/kv/internal/backend"
)

// An inheritance is what a write takes from the value that it replaces: the deadline unless --ttl or
// the file gives one, and the headers if the value is the same.
type inheritance struct {
	deadline time.Time
	headers  map[string][]string
}

// inheritanceOf returns what a write takes from the newest revision of its key, and records that if a
// later pass needs it. If the key has no value, it returns the record.
func (l *loader) inheritanceOf(b backend.Bucket, key string, newest kv.Entry, sameValue bool) inheritance {
	if newest.Operation != kv.Put {
		return l.recordedInheritance(key)
	}
	var in inheritance
	if !l.ttlGiven {
		in.deadline = b.OwnDeadline(newest)
	}
	if sameValue {
		in.headers = newest.Headers
	}
	switch {
	case l.inherited == nil:
	case in.deadline.IsZero() && len(in.headers) == 0:
		delete(l.inherited, hashKey(key))
	default:
		l.inherited[hashKey(key)] = in
	}
	return in
}

func (l *loader) recordedInheritance(key string) inheritance {
	if len(l.inherited) == 0 {
		return inheritance{}
	}
	return l.inherited[hashKey(key)]
}

// inherit adds an inheritance to a write to b.
func (l *loader) inherit(b backend.Bucket, w *backend.Write, in inheritance) {
	if w.Method == backend.Delete {
		return
	}
	if w.Deadline.IsZero() {
		w.ExpireAt(b, in.deadline)
	}
	if len(in.headers) > 0 {
		w.Headers = l.env.Stamp.Copy(in.headers)
	}
}
