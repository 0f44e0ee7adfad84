// Package bench compares revkv with other engines. README.md describes the benchmarks.
package bench

import (
	"errors"
	"unsafe"
)

// An engine is one store under measurement: revkv, a peer, or a baseline. Its methods are safe for concurrent use.
//
// All engines do the same job. The caller does not change a value after put, and owns the value that get
// returns, so an engine that lends its own memory has to copy.
type engine interface {
	// put returns when the write is as durable as the options demand.
	put(key string, value []byte) error
	// get returns errNotFound if key has no value. Baselines that cannot read return errors.ErrUnsupported.
	get(key string) ([]byte, error)
	close() error
}

// Engines implement the interfaces below if they can do more.

type creator interface {
	// create returns errKeyExists if key has a value.
	create(key string, value []byte) error
}

type updater interface {
	// update writes key if revision is its newest one, and returns the new revision.
	update(key string, value []byte, revision uint64) (uint64, error)
}

type historian interface {
	// history returns the values of key, oldest first.
	history(key string) ([][]byte, error)
}

type lister interface {
	// list calls visit with each key that begins with prefix, in order, until visit fails. The prefix is empty
	// or ends with a dot.
	list(prefix string, visit func(key string) error) error
}

type scanner interface {
	// scan calls visit with each key and its value, in order, until visit fails.
	scan(visit func(key string, value []byte) error) error
}

type rangeScanner interface {
	// scanRange calls visit with up to limit entries, in order, beginning with the key start, until visit fails.
	scanRange(start string, limit int, visit func(key string, value []byte) error) error
}

type deleter interface {
	delete(key string) error
}

type watchable interface {
	// watch delivers current entries and then new ones, or only new ones. The pattern is one of NATS.
	watch(pattern string, updatesOnly bool) (watcher, error)
}

type watcher interface {
	// next waits for an event. It returns errStopped after stop.
	next() (event, error)
	stop() error
}

// An event is an entry, or the mark between current and new entries.
type event struct {
	key      string
	value    []byte
	caughtUp bool
}

// A filler has a faster way to write many keys. It is never measured.
type filler interface {
	fill(write func(put func(key string, value []byte) error) error) error
}

// A settler has background work after many writes. Benchmarks of reads let it finish first.
type settler interface {
	settle() error
}

var (
	errNotFound  = errors.New("key not found")
	errKeyExists = errors.New("key exists")
	errStopped   = errors.New("watcher stopped")
)

type options struct {
	dir     string // empty for an engine in memory
	sync    syncPolicy
	writers int // how many goroutines write concurrently
	depth   int // revisions per key; 0 is 1

	disk *simulatedDisk // for revkv and pebble with syncSimulated; can be nil

	compress bool // for engines whose compression is off by default
}

func (o options) inMemory() bool { return o.dir == "" }

func (o options) revisions() uint8 { return uint8(max(o.depth, 1)) }

// A syncPolicy says when a write is on disk.
type syncPolicy string

const (
	syncNever  syncPolicy = "never"  // when the operating system writes it back
	syncAlways syncPolicy = "always" // before put returns

	// syncSimulated is syncAlways on a slower disk: see slowsync.go. Only simulatingEngines have it.
	syncSimulated syncPolicy = "1ms"
)

// simulatingEngines can simulate their fsyncs. badger and a NATS server offer no place for that.
var simulatingEngines = []string{"append", "kv", "pebble", "bbolt", "buntdb"}

// engines has all engines by name.
var engines = map[string]func(options) (engine, error){
	"kv":             openKV,
	"kv-demand":      openOnDemandKV,
	"kv-every":       openPeriodicKV,
	"kv-lazy":        openLazyKV,
	"natskv":         openNATSKV,
	"connect":        openConnect,
	"client":         openClientAlone,
	"nats-server":    openNATS,
	"map":            openMap,
	"append":         openAppend,
	"pebble":         openPebble,
	"pebble-default": openDefaultPebble,
	"pebble-write":   openWritingPebble,
	"pebble-zstd":    openZstdPebble,
	"bbolt":          openBbolt,
	"buntdb":         openBuntDB,
	"badger":         openBadger,
	"go-memdb":       openMemDB,

	"kv-encrypted":     openEncryptedKV,
	"badger-encrypted": openEncryptedBadger,
}

// bucketName is the only bucket of engines that have buckets.
const bucketName = "bench"

// bytesOf returns the bytes of s without a copy, for engines whose keys are bytes. They must not be changed.
func bytesOf(s string) []byte { return unsafe.Slice(unsafe.StringData(s), len(s)) }
