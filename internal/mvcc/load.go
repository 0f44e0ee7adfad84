package mvcc

import (
	"errors"
	"fmt"

	"github.com/revkv/kv/internal/subject"
	"github.com/revkv/kv/store"
)

// Read fills a new engine with the records of its log, which it does not change. If it fails before
// the first record for a reason other than corruption, it can be called again. Any other error
// closes the engine.
func (e *Engine) Read() error {
	e.lock()
	defer e.unlock()
	if err := e.Err(); err != nil {
		return err
	}
	e.loading = true
	defer func() { e.loading = false }()
	var fixes corrections
	if e.readOnly == nil { // a followed log has the times of another clock
		fixes = e.loadCorrections()
	}
	if err := e.replayLog(fixes); err != nil {
		if e.index.published.Load() > 0 || errors.Is(err, store.ErrCorrupt) {
			e.closed.Store(&err) // nothing may expire: newer versions are missing
		}
		return err
	}
	newest := max(e.index.published.Load(), e.journal.log.Newest()) // that may have been trimmed
	e.index.published.Store(newest)
	e.positions.load()
	e.gaps.load()
	e.saveCorrections(fixes)
	return nil
}

// replayLog publishes the records of the log, until Close is called.
func (e *Engine) replayLog(fixes corrections) error {
	for rec, err := range e.journal.log.Records() {
		if err != nil {
			return err
		}
		if err := checkStoredKey(&rec.Record); err != nil {
			return err
		}
		if reason := e.closing.Load(); reason != nil {
			return *reason
		}
		w := e.replay(&rec)
		fixes.apply(w.version)
		e.writer.publish([]Write{w})
	}
	return nil
}

// checkStoredKey rejects a key that no write can have stored. It would break the NATS protocol.
func checkStoredKey(r *store.Record) error {
	check := subject.CheckKey
	if r.Operation&store.ForeignKey != 0 {
		check = subject.CheckForeignKey
	}
	if reason := check(r.Key); reason != "" {
		return fmt.Errorf("%w: revision %d has the key %.100q: %s",
			store.ErrCorrupt, r.Revision, r.Key, reason)
	}
	return nil
}

// replay returns the write of a record that was accepted earlier or elsewhere.
func (e *Engine) replay(r *store.Replayed) Write {
	v := e.newVersion(r.Value)
	v.Key = r.Key
	v.Revision = r.Revision
	v.Created = r.Created
	v.Deadline = r.Deadline
	v.Op = r.Operation.Kind()
	v.Flags = r.Operation &^ v.Op
	if v.data == nil { // the log may have omitted the value
		v.Size = max(v.Size, uint32(r.Size))
	}
	if v.Flags != 0 {
		e.index.flags.Or(uint32(v.Flags))
	}
	return Write{Key: v.Key, Value: r.Value, hash: hashOf(v.Key), version: v}
}
