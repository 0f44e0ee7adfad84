package typed

import (
	"context"
	"errors"
	"sync"

	"github.com/google/btree"

	"github.com/revkv/kv"
	"github.com/revkv/kv/internal/base/dense"
	"github.com/revkv/kv/internal/base/shrink"
	"github.com/revkv/kv/internal/base/sorted"
	"github.com/revkv/kv/internal/outer/inside"
)

// A mirror keeps the rows and the indexes of a [Map] current. It is the part of a Map that does not
// depend on the type of the values, so it is not compiled again for each type.
type mirror struct {
	updating chan struct{} // a lock that a context can interrupt; taken before mu is locked for an update

	mu        sync.RWMutex // guards the fields below, the rows of the Map, and the content of its indexes
	copy      *kv.Copy
	pipeline  pipeline     // empty between updates
	positions *dense.Table // of the rows
	indexes   []rowIndex
	unbuilt   []rowIndex // the next read builds them

	invalid     map[string]error // of the values that cannot be decoded, which have no row
	invalidKeys sorted.Set[string]
	invalidPeak shrink.Peak
}

// A rowIndex is an [Index] as its Map sees it. The arguments are positions of rows. The methods build
// and enter call the user's function, and so may panic. The [kv.Copy] then repeats its call.
type rowIndex interface {
	build()             // enters all rows
	extend()            // adds a position
	enter(position int) // enters a row that has been appended or replaced
	leave(position int) // removes a row that is about to be replaced or cut
	cut(position int)   // gives the position to the last row
}

func newMirror(keyAt func(position int) string) *mirror {
	const degree = 16
	return &mirror{
		updating:    make(chan struct{}, 1),
		positions:   dense.New(keyAt),
		invalid:     map[string]error{},
		invalidKeys: btree.NewOrderedG[string](degree),
	}
}

// read calls f while the map is current and cannot change.
func (m *mirror) read(ctx context.Context, f func() error) error {
	awaited, err := inside.KV.AwaitCluster(ctx, m.copy)
	if errors.Is(err, kv.ErrBucketDeleted) || errors.Is(err, kv.ErrPositionLost) {
		return m.updateAndRead(ctx, nil, f) // it resyncs
	}
	if err != nil {
		return err
	}
	if done, err := m.readIfCurrent(f); done {
		return err
	}
	return m.updateAndRead(ctx, awaited, f)
}

// updateAndRead updates the map, builds its new indexes, and calls f.
func (m *mirror) updateAndRead(ctx context.Context, awaited *kv.Bucket, f func() error) error {
	if ctx == nil {
		return &kv.OptionError{Option: "ctx", Reason: "is nil"}
	}
	select {
	case m.updating <- struct{}{}:
		defer func() { <-m.updating }()
	case <-ctx.Done():
		return ctx.Err()
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if err := m.update(ctx, awaited); err != nil {
		return err
	}
	for len(m.unbuilt) > 0 {
		m.unbuilt[0].build()
		m.indexes = append(m.indexes, m.unbuilt[0])
		m.unbuilt = m.unbuilt[1:]
	}
	return f()
}

func (m *mirror) update(ctx context.Context, awaited *kv.Bucket) error {
	defer m.pipeline.flush() // also after an error, because the Copy does not repeat these values
	return inside.KV.UpdateAfter(ctx, m.copy, awaited)
}

// readIfCurrent calls f unless the map needs an update or is being updated.
func (m *mirror) readIfCurrent(f func() error) (done bool, err error) {
	if !m.mu.TryRLock() {
		return false, nil
	}
	defer m.mu.RUnlock()
	if len(m.unbuilt) > 0 || !m.copy.IsCurrent() {
		return false, nil
	}
	return true, f()
}

func (m *mirror) addIndex(x rowIndex) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.unbuilt = append(m.unbuilt, x)
}

// The next four methods tell the table of positions and each [rowIndex] how the rows change.

func (m *mirror) extend() {
	m.positions.Append()
	for _, x := range m.indexes {
		x.extend()
	}
}

func (m *mirror) enter(position int) {
	for _, x := range m.indexes {
		x.enter(position)
	}
}

func (m *mirror) leave(position int) {
	for _, x := range m.indexes {
		x.leave(position)
	}
}

func (m *mirror) cut(position int) {
	m.positions.Remove(position)
	for _, x := range m.indexes {
		x.cut(position)
	}
}

func (m *mirror) setInvalid(key string, err error) {
	m.invalid[key] = err
	m.invalidKeys.ReplaceOrInsert(key)
}

func (m *mirror) clearInvalid(key string) {
	if m.invalid[key] == nil {
		return
	}
	delete(m.invalid, key)
	m.invalid = shrink.Map(m.invalid, &m.invalidPeak)
	m.invalidKeys.Delete(key)
}

// firstInvalid returns the error of the first key whose value cannot be decoded, or nil.
func (m *mirror) firstInvalid() error {
	key, _ := m.invalidKeys.Min()
	return m.invalid[key]
}
