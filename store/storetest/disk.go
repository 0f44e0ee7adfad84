package storetest

import (
	"errors"
	"fmt"
	"iter"
	"maps"
	"slices"
	"sync"

	"github.com/revkv/kv/store"
)

// A Disk holds buckets in memory and outlives its backends. With it a test can close a database and
// open it again without a file system.
//
//	disk := storetest.NewDisk()
//	db, err := kv.OpenBackend(disk.MustOpen())
//
// Tests can count its calls (Count), run a function before them (Before), block them (Hold,
// HoldReturn) and make them fail (Fail). Copy returns the state after a power cut.
//
// A Disk keeps only the promises of package store. It returns an error if a caller breaks the
// rules: concurrent calls where they are not allowed, a log opened twice, or a backend closed
// before its logs.
type Disk struct {
	valueReader bool // its logs implement store.ValueReader
	controls

	mu      sync.Mutex // guards the fields below; not held while a call is blocked
	open    bool
	buckets map[string]*diskBucket
}

// errMisuse is the error of a call that package store does not allow.
var errMisuse = errors.New("storetest: not allowed by package store")

// NewDisk returns an empty disk whose logs return values only in Records.
func NewDisk() *Disk { return &Disk{buckets: map[string]*diskBucket{}} }

// NewValueDisk returns an empty disk whose logs are ValueReaders and omit the values in Records.
func NewValueDisk() *Disk {
	d := NewDisk()
	d.valueReader = true
	return d
}

// Open opens the disk. It must not be open.
func (d *Disk) Open() (store.Backend, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.open {
		return nil, fmt.Errorf("%w: the disk is open", errMisuse)
	}
	d.open = true
	return &diskBackend{disk: d}, nil
}

// MustOpen is like Open, but panics on an error.
func (d *Disk) MustOpen() store.Backend {
	backend, err := d.Open()
	if err != nil {
		panic(err)
	}
	return backend
}

// Copy returns a closed disk with the same buckets and without controls, as after a power cut.
func (d *Disk) Copy() *Disk {
	d.mu.Lock()
	defer d.mu.Unlock()
	c := &Disk{valueReader: d.valueReader, buckets: map[string]*diskBucket{}}
	for name, b := range d.buckets {
		c.buckets[name] = &diskBucket{
			config:  b.config,
			records: maps.Clone(b.records),
			newest:  b.newest,
		}
	}
	return c
}

// A diskBucket is a bucket on a disk. Its configurations and values are replaced, never changed.
type diskBucket struct {
	config  []byte
	records map[uint64]store.Record
	newest  uint64
	log     *diskLog // the open log, or nil
}

// A diskBackend is an open disk.
type diskBackend struct {
	disk    *Disk
	overlap overlapDetector
	closed  bool
}

// call runs f as a call of kind c, subject to the controls.
func (b *diskBackend) call(c Call, f func() error) error {
	if err := b.overlap.enter(); err != nil {
		return err
	}
	defer b.overlap.leave()
	return b.disk.call(c, func() error {
		b.disk.mu.Lock()
		defer b.disk.mu.Unlock()
		if b.closed {
			return store.ErrClosed
		}
		return f()
	})
}

// find returns a bucket. The disk is locked.
func (b *diskBackend) find(name string) (*diskBucket, error) {
	bucket := b.disk.buckets[name]
	if bucket == nil {
		return nil, fmt.Errorf("%w: bucket %q", store.ErrNotFound, name)
	}
	return bucket, nil
}

func (b *diskBackend) Buckets() (buckets []store.Bucket, err error) {
	err = b.call(Buckets, func() error {
		for _, name := range slices.Sorted(maps.Keys(b.disk.buckets)) {
			config := slices.Clone(b.disk.buckets[name].config)
			buckets = append(buckets, store.Bucket{Name: name, Config: config})
		}
		return nil
	})
	return buckets, err
}

func (b *diskBackend) Create(name string, config []byte) (log store.Log, err error) {
	err = b.call(Create, func() error {
		if b.disk.buckets[name] != nil {
			return fmt.Errorf("%w: %q", store.ErrExists, name)
		}
		bucket := &diskBucket{config: slices.Clone(config), records: map[uint64]store.Record{}}
		b.disk.buckets[name] = bucket
		log = b.disk.openLog(bucket)
		return nil
	})
	return log, err
}

func (b *diskBackend) Open(name string) (log store.Log, err error) {
	err = b.call(Open, func() error {
		bucket, err := b.find(name)
		if err != nil {
			return err
		}
		if bucket.log != nil {
			return fmt.Errorf("%w: the log of bucket %q is open", errMisuse, name)
		}
		log = b.disk.openLog(bucket)
		return nil
	})
	return log, err
}

func (b *diskBackend) Configure(name string, config []byte) error {
	return b.call(Configure, func() error {
		bucket, err := b.find(name)
		if err != nil {
			return err
		}
		bucket.config = slices.Clone(config)
		return nil
	})
}

func (b *diskBackend) Delete(name string) error {
	return b.call(Delete, func() error {
		if _, err := b.find(name); err != nil {
			return err
		}
		delete(b.disk.buckets, name)
		return nil
	})
}

func (b *diskBackend) Close() error {
	b.disk.mu.Lock()
	defer b.disk.mu.Unlock()
	if b.closed {
		return nil
	}
	for name, bucket := range b.disk.buckets {
		if bucket.log != nil {
			return fmt.Errorf("%w: the backend is closed, and the log of bucket %q is open", errMisuse, name)
		}
	}
	b.closed = true
	b.disk.open = false
	return nil
}

// A diskLog is the open log of a bucket.
type diskLog struct {
	disk    *Disk
	bucket  *diskBucket
	overlap overlapDetector

	// The lock of the disk guards the fields below.

	closed      bool
	written     bool                // Records or Append was called
	newest      uint64              // newest published revision
	unpublished map[uint64]struct{} // appended, but not published
	trimming    map[uint64][]byte   // values that the last Append has trimmed, until Publish
	publishes   int                 // number of calls of Publish
	pins        map[*diskPin]struct{}
	pinned      map[uint64]pinnedValue // trimmed, but readable because of a pin
}

// A pinnedValue is the value of a trimmed revision.
type pinnedValue struct {
	value []byte
	trim  int // number of the Publish that trimmed it
}

// A diskPin is the state of a log when a pin was made.
type diskPin struct {
	publishes int
	newest    uint64
}

// openLog opens a log. The disk is locked.
func (d *Disk) openLog(b *diskBucket) store.Log {
	l := &diskLog{
		disk:        d,
		bucket:      b,
		newest:      b.newest,
		unpublished: map[uint64]struct{}{},
		trimming:    map[uint64][]byte{},
		pins:        map[*diskPin]struct{}{},
		pinned:      map[uint64]pinnedValue{},
	}
	b.log = l
	if d.valueReader {
		return diskValueLog{l}
	}
	return l
}

func (l *diskLog) Records() iter.Seq2[store.Replayed, error] {
	return func(yield func(store.Replayed, error) bool) {
		var all []store.Record
		err := l.disk.call(Records, func() error {
			l.disk.mu.Lock()
			defer l.disk.mu.Unlock()
			switch {
			case l.closed:
				return store.ErrClosed
			case l.written:
				return fmt.Errorf("%w: Records must be called once, before Append", errMisuse)
			}
			l.written = true
			for _, revision := range slices.Sorted(maps.Keys(l.bucket.records)) {
				all = append(all, l.bucket.records[revision])
			}
			return nil
		})
		if err != nil {
			yield(store.Replayed{}, err)
			return
		}
		for _, r := range all {
			replayed := store.Replayed{Record: r, Size: len(r.Value)}
			replayed.Value = slices.Clone(r.Value)
			if l.disk.valueReader {
				replayed.Value = nil
			}
			if !yield(replayed, nil) {
				return
			}
		}
	}
}

func (l *diskLog) Newest() uint64 {
	l.disk.mu.Lock()
	defer l.disk.mu.Unlock()
	return l.bucket.newest
}

func (l *diskLog) Append(recs []store.Record, trim []uint64) error {
	if err := l.overlap.enter(); err != nil {
		return err
	}
	defer l.overlap.leave()
	return l.disk.call(Append, func() error {
		l.disk.mu.Lock()
		defer l.disk.mu.Unlock()
		if l.closed {
			return store.ErrClosed
		}
		if err := checkOrder(l.bucket.newest, recs); err != nil {
			return err
		}
		l.written = true
		l.publish()
		for _, r := range recs {
			r.Value = slices.Clone(r.Value)
			l.bucket.records[r.Revision] = r
			l.bucket.newest = r.Revision
			l.unpublished[r.Revision] = struct{}{}
		}
		l.trim(trim)
		return nil
	})
}

// checkOrder returns an error unless the revisions of recs ascend and are greater than newest.
func checkOrder(newest uint64, recs []store.Record) error {
	for _, r := range recs {
		if r.Revision <= newest {
			return fmt.Errorf("%w: %d after %d", store.ErrOrder, r.Revision, newest)
		}
		newest = r.Revision
	}
	return nil
}

// trim removes records. Their values stay readable until Publish.
func (l *diskLog) trim(revisions []uint64) {
	for _, revision := range revisions {
		if r, ok := l.bucket.records[revision]; ok {
			delete(l.bucket.records, revision)
			l.trimming[revision] = r.Value
		}
	}
}

// publish publishes the last Append.
func (l *diskLog) publish() {
	l.publishes++
	for revision, value := range l.trimming {
		if l.isPinned(revision, l.publishes) {
			l.pinned[revision] = pinnedValue{value: value, trim: l.publishes}
		}
	}
	l.newest = l.bucket.newest
	clear(l.unpublished)
	clear(l.trimming)
}

// isPinned reports whether a pin keeps a trimmed revision: the revision was visible when the pin
// was made, and trimmed later.
func (l *diskLog) isPinned(revision uint64, trim int) bool {
	for p := range l.pins {
		if p.publishes < trim && revision <= p.newest {
			return true
		}
	}
	return false
}

func (l *diskLog) Close() error {
	l.disk.mu.Lock()
	defer l.disk.mu.Unlock()
	if !l.closed {
		l.closed = true
		l.bucket.log = nil
	}
	return nil
}

// A diskValueLog is a diskLog that implements store.ValueReader.
type diskValueLog struct{ *diskLog }

var _ store.ValueReader = diskValueLog{}

func (l diskValueLog) Value(revision uint64) (value []byte, err error) {
	err = l.disk.call(Value, func() error {
		l.disk.mu.Lock()
		defer l.disk.mu.Unlock()
		if l.closed {
			return store.ErrClosed
		}
		kept, ok := l.find(revision)
		if !ok {
			return fmt.Errorf("%w: revision %d", store.ErrNotFound, revision)
		}
		value = append([]byte{}, kept...)
		return nil
	})
	return value, err
}

// find returns the value of a published revision. The disk is locked.
func (l diskValueLog) find(revision uint64) (value []byte, ok bool) {
	if _, unpublished := l.unpublished[revision]; unpublished {
		return nil, false
	}
	if r, ok := l.bucket.records[revision]; ok {
		return r.Value, true
	}
	if value, ok := l.trimming[revision]; ok {
		return value, true
	}
	p, ok := l.pinned[revision]
	return p.value, ok
}

// Publish panics if it is called during another call, because it cannot return an error.
func (l diskValueLog) Publish() {
	if err := l.overlap.enter(); err != nil {
		panic(err)
	}
	defer l.overlap.leave()
	l.disk.mu.Lock()
	defer l.disk.mu.Unlock()
	l.publish()
}

// Pin keeps exactly the values that package store requires, so that callers cannot rely on more.
func (l diskValueLog) Pin() (release func()) {
	l.disk.mu.Lock()
	defer l.disk.mu.Unlock()
	pin := &diskPin{publishes: l.publishes, newest: l.newest}
	l.pins[pin] = struct{}{}
	return func() {
		l.disk.mu.Lock()
		defer l.disk.mu.Unlock()
		delete(l.pins, pin)
		maps.DeleteFunc(l.pinned, func(revision uint64, p pinnedValue) bool {
			return !l.isPinned(revision, p.trim)
		})
	}
}
