package kv

import (
	"cmp"
	"context"
	"errors"
	"sync"
	"time"
)

// Edit replaces the value of key by what edit returns for the old one, and returns the new revision.
// No other write of the key comes in between: if there was one, Edit calls edit again with the newer
// value. An error of edit ends Edit, which returns it and writes nothing.
//
//	state of the key     edit gets
//	has a value          the newest entry
//	has none             an entry without a value, whose Operation is not Put
//
// Concurrent Edits of a key take turns in the order of their calls, so each calls edit once unless
// there are other writes. So edit must not itself call Edit: to change several keys, use [Bucket.Transact].
// Edits that wait for each other end with [ErrDeadlock] after five minutes. A wait also ends with ctx, and
// when the bucket is closed. Otherwise Edit is like [Bucket.Put].
//
//	// Count a visit.
//	b.Edit(ctx, "visits", func(old kv.Entry) ([]byte, error) {
//		n, _ := strconv.Atoi(string(old.Value))
//		return strconv.AppendInt(nil, int64(n+1), 10), nil
//	})
func (b *Bucket) Edit(ctx context.Context, key string, edit func(old Entry) ([]byte, error), opts ...PutOption) (uint64, error) {
	op := PutOp(key, nil, opts...)
	if err := checkKey("edit", b.name, key, op.anyKey); err != nil {
		return 0, err
	}
	if op.fault != nil {
		return 0, op.fault
	}
	if err := b.ready(ctx); err != nil {
		return 0, err
	}
	done, err := b.awaitTurn(ctx, key)
	if err != nil {
		return 0, err
	}
	defer done()
	for {
		old, err := b.newest(key, false)
		if err = cmp.Or(err, b.engine.Err()); err != nil {
			return 0, err
		}
		value, err := edit(old)
		if err != nil {
			return 0, err
		}
		revision, err := b.Update(ctx, key, value, old.Revision, opts...)
		if !errors.Is(err, ErrRevisionMismatch) {
			return revision, err
		}
	}
}

// ErrDeadlock means that an Edit has waited for others of the same key for five minutes. Probably they wait for each other,
// because their functions call Edit for other keys. Struct: KeyError.
var ErrDeadlock = errors.New("other Edits of the key do not return; to change several keys, use Transact")

// editors let one caller at a time edit a key. The others wait in the order of their calls.
type editors struct {
	mu   sync.Mutex
	keys map[string]*editor
}

type editor struct {
	busy  chan struct{} // full while a caller edits the key
	ended chan struct{} // closed with the bucket
	users int           // callers that edit it or wait
}

// awaitTurn waits until the caller can edit a key. The caller calls done at its end.
func (b *Bucket) awaitTurn(ctx context.Context, key string) (done func(), err error) {
	e := &b.editors
	e.mu.Lock()
	if e.keys == nil {
		e.keys = map[string]*editor{}
	}
	k := e.keys[key]
	if k == nil {
		k = &editor{busy: make(chan struct{}, 1), ended: make(chan struct{})}
		e.keys[key] = k
	}
	k.users++
	e.mu.Unlock()
	leave := func() {
		e.mu.Lock()
		defer e.mu.Unlock()
		if k.users--; k.users == 0 {
			delete(e.keys, key)
		}
	}
	done = func() { <-k.busy; leave() }
	select {
	case k.busy <- struct{}{}:
		return done, nil
	default:
	}
	limit := time.NewTimer(5 * time.Minute) // no healthy program waits so long
	defer limit.Stop()
	select {
	case k.busy <- struct{}{}:
		return done, nil
	case <-ctx.Done():
		err = ctx.Err()
	case <-k.ended:
		err = b.engine.Err()
	case <-limit.C:
		err = &KeyError{Op: "edit", Bucket: b.name, Key: key, Err: ErrDeadlock}
	}
	leave()
	return nil, err
}

// close closes the engine, and ends the waits of Edit.
func (b *Bucket) close(reason error) error {
	err := b.engine.Close(reason)
	b.editors.mu.Lock()
	defer b.editors.mu.Unlock()
	for _, k := range b.editors.keys {
		close(k.ended)
	}
	b.editors.keys = nil
	return err
}
