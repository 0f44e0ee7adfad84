// Package materialized is the state machine of a kv.Copy, which keeps a materialized view of a
// bucket through two callbacks: set and gone. The Copy passes the events of its watcher to a [View],
// which decides whether a callback must run, and recovers from those that fail.
package materialized

import (
	"context"
	"iter"

	"github.com/revkv/kv/internal/base/inventory"
	"github.com/revkv/kv/internal/base/subject"
	"github.com/revkv/kv/internal/engine"
	"github.com/revkv/kv/store"
)

// A View tracks the contents of the program's materialized view, which it cannot read. It is unrelated
// to [engine.View]. Methods that only read may be called concurrently.
type View struct {
	engine    *engine.Engine
	patterns  subject.Set // of the watcher
	gone      func(key string) error
	isAbsence func(error) bool // whether an error of gone says that the view lacks the key

	// held records which value of each key the view holds. A key is unconfirmed if the watcher has not
	// delivered it since the view resumed or began to resync. It is checked when the watcher has caught up.
	held *inventory.Inventory
	seen uint64 // the view is complete up to this revision; 0 during a resync

	// doubtful are the held keys that the view may lack, because a call has failed.
	doubtful map[string]bool

	// retrying is true from a failed event until the view is current or resyncs. Superseded events
	// are skipped during that time, because the bucket's history can hold further rejected values.
	retrying bool

	checkpointed uint64 // seen at the last checkpoint
	dirty        bool   // a callback has run since the last checkpoint
}

// New returns an empty view of a bucket.
func New(e *engine.Engine, gone func(key string) error, isAbsence func(error) bool) *View {
	return &View{engine: e, gone: gone, isAbsence: isAbsence, held: inventory.New(), doubtful: map[string]bool{}}
}

// Resume records that the view is complete up to a revision, and holds keys with unknown values.
func (v *View) Resume(seen uint64, keys iter.Seq[string]) {
	for key := range keys {
		v.held.Set(v.engine.OwnKey(key), inventory.Value{})
	}
	v.held.Unconfirm()
	v.seen = seen
	v.checkpointed = seen
}

// Verify reports whether a resumed view holds the key of a value that was written at or before Seen. The
// view then has that value, and SettleUnconfirmed need not look up the key again (BenchmarkCopyResume).
func (v *View) Verify(p *Put) bool {
	if _, isHeld := v.held.Get(p.Key); !isHeld {
		return false
	}
	v.held.Set(p.Key, inventory.Value{Stamp: inventory.StampOf(p.Revision, p.Created), Expires: p.Expires})
	v.held.Confirm(p.Key)
	return true
}

// Unverify undoes all calls of Verify.
func (v *View) Unverify() {
	v.held.DistrustRevisions()
	v.held.Unconfirm()
}

// Seen returns the revision up to which the view is complete, or 0 during a resync.
func (v *View) Seen() uint64 { return v.seen }

// Held returns the keys of the view and their deadlines, which the caller must not modify.
func (v *View) Held() *inventory.Inventory { return v.held }

// Follow sets the patterns of the view, and returns the options of a watcher that delivers the changes
// after Seen.
func (v *View) Follow(patterns subject.Set) engine.WatchOptions {
	v.patterns = patterns
	return engine.WatchOptions{Patterns: patterns, Seen: v.seen, From: v.seen + 1, Fresh: v.seen == 0, StateOnly: true, ReadsAhead: true}
}

// BeginResync makes the next watcher deliver all keys, to be compared with the view.
func (v *View) BeginResync() {
	v.retrying = false
	v.seen = 0
	v.held.Unconfirm()
}

// MoveTo continues a resync with the bucket that has replaced the present one.
func (v *View) MoveTo(e *engine.Engine) {
	v.engine = e
	v.held.DistrustRevisions()
	v.dirty = true // the same revision has another position
}

// BeginRetry records that an event has failed.
func (v *View) BeginRetry() { v.retrying = true }

// Reach records that all events up to a revision have been applied.
func (v *View) Reach(revision uint64) {
	v.seen = revision
	v.retrying = false
}

// Checkpoint calls save if the view or its position has changed since save last succeeded.
func (v *View) Checkpoint(save func() error) error {
	if !v.dirty && v.seen == v.checkpointed {
		return nil
	}
	if err := save(); err != nil {
		return err
	}
	v.dirty = false
	v.checkpointed = v.seen
	return nil
}

// A Put is the event of a new value.
type Put struct {
	Key              string
	Value            []byte
	Headers          map[string][]string
	Revision         uint64
	Created, Expires int64 // in Unix nanoseconds; Expires is 0 if the value does not expire
}

// ApplyPut calls set, unless the view has the value, or a retry finds that it is superseded.
func (v *View) ApplyPut(p *Put, set func() error) error {
	v.held.Confirm(p.Key)
	if v.retrying && v.valueRevision(p.Key) != p.Revision {
		v.recheckLater(p.Key)
		return nil
	}
	// The stamps come first, because set may modify the value and the headers.
	resumed := inventory.StampOf(p.Revision, p.Created) // all that a resumed view knows
	value := inventory.Value{Stamp: resumed.With(p.Value, p.Headers), Expires: p.Expires}
	if old, isHeld := v.held.Get(p.Key); old.Stamp != value.Stamp && old.Stamp != resumed {
		if err := v.callSet(p.Key, isHeld, set); err != nil {
			return err
		}
		delete(v.doubtful, p.Key)
		v.dirty = true
	}
	v.held.Set(p.Key, value)
	return nil
}

// callSet calls set. A call that returns an error or panics may have taken effect, so the value of
// the key in the view is then unknown.
func (v *View) callSet(key string, isHeld bool, set func() error) error {
	failed := true
	defer func() {
		if !failed {
			return
		}
		v.held.Set(key, inventory.Value{})
		if !isHeld {
			v.doubtful[key] = true
		}
	}()
	err := set()
	failed = err != nil
	return err
}

// ApplyRemoval applies the event of a marker, or of a key that is gone without one.
func (v *View) ApplyRemoval(key string) error {
	v.held.Confirm(key)
	return v.removeUnlessRewritten(key)
}

// removeUnlessRewritten removes a key from the view. A retry skips a key that has a value again.
func (v *View) removeUnlessRewritten(key string) error {
	if v.retrying && v.valueRevision(key) != 0 {
		v.recheckLater(key)
		return nil
	}
	return v.remove(key)
}

// valueRevision returns the revision of a key's value in the bucket, or 0 if it has no value or is
// outside the pattern.
func (v *View) valueRevision(key string) uint64 {
	newest := v.engine.Newest(key)
	if newest == nil || newest.Op != store.Put || !v.patterns.Match(key) {
		return 0
	}
	return newest.Revision
}

// recheckLater makes ExpireKeys recheck a key whose event was skipped, unless another event
// follows. None does if the key has expired, or is removed before the watcher reads its new value.
func (v *View) recheckLater(key string) {
	const overdue = 1 // the earliest deadline
	if value, ok := v.held.Get(key); ok {
		value.Expires = overdue
		v.held.Set(key, value)
	}
}

// SettleUnconfirmed handles the keys that the watcher has not delivered. After a resync they no
// longer exist. After Resume they are unchanged, but may have expired.
func (v *View) SettleUnconfirmed() error {
	if v.seen == 0 {
		return v.held.Settle(v.removeUnlessRewritten)
	}
	return v.held.Settle(v.recheck)
}

// ExpireKeys rechecks the keys whose deadline has passed. Each follows a call of refresh that has begun
// after its deadline, and applies the writes of other processes.
func (v *View) ExpireKeys(ctx context.Context, refresh func(context.Context) error) error {
	var refreshedAt int64
	for {
		key, due := v.DueKey()
		if !due {
			return nil
		}
		if _, deadline, _ := v.held.NextExpiry(); deadline > refreshedAt { // another process may have renewed the key
			refreshedAt = deadline - int64(v.engine.Until(deadline))
			if err := refresh(ctx); err != nil {
				return err
			}
		}
		if err := v.engine.AwaitTurn(ctx, nil); err != nil { // or a pending Edit
			return err
		}
		if _, err := v.engine.SettledNewest(ctx, key); err != nil { // or a commit in progress
			return err
		}
		if err := v.recheck(key); err != nil {
			return err
		}
	}
}

// DueKey returns a key whose deadline has passed, if there is one.
func (v *View) DueKey() (key string, due bool) {
	key, deadline, ok := v.held.NextExpiry()
	return key, ok && v.engine.Until(deadline) <= 0
}

// recheck removes a key from the view if it has no value, and otherwise records its deadline.
func (v *View) recheck(key string) error {
	newest := v.engine.Newest(key)
	if err := v.engine.Err(); err != nil { // a closed bucket finds no key
		return err
	}
	if newest == nil || newest.Op != store.Put {
		return v.remove(key)
	}
	value, _ := v.held.Get(key)
	value.Expires = v.engine.Expires(newest)
	if value.Stamp == 0 && newest.Revision <= v.seen { // resumed, and no newer value is on its way
		value.Stamp = inventory.StampOf(newest.Revision, v.engine.Created(newest))
	}
	v.held.Set(key, value)
	return nil
}

func (v *View) remove(key string) error {
	value, ok := v.held.Get(key)
	if !ok {
		return nil
	}
	err := v.callGone(key, value.Expires)
	wasAbsent := v.isAbsence(err) && v.doubtful[key]
	if err != nil && !wasAbsent {
		return err
	}
	v.held.Delete(key)
	delete(v.doubtful, key)
	v.dirty = true
	return nil
}

// callGone calls gone. A call that panics, or returns an error other than an absence, may have taken
// effect, so the view may then lack the key.
func (v *View) callGone(key string, expires int64) error {
	failed := true
	defer func() {
		if failed {
			v.held.Set(key, inventory.Value{Expires: expires})
			v.doubtful[key] = true
		}
	}()
	err := v.gone(key)
	failed = err != nil && !v.isAbsence(err)
	return err
}
