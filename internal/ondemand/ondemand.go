// Package ondemand lets the engine read single keys of a log that it has not loaded, without adding
// to the API of packages store and filestore.
package ondemand

import (
	"errors"

	"github.com/revkv/kv/store"
)

// A Log is a store.ValueReader that finds records by key.
//
// Between StartFinding and StopFinding, Records can be called repeatedly, and after appends. Like
// Find, it may then omit records that were appended since the opening, and return records that were
// trimmed since. A log that follows another process is exact: it returns its state after the last
// changes that it has reported.
//
// Only one goroutine at a time calls these methods and Records.
type Log interface {
	// StartFinding describes the log as it was opened. If it is not ok, the caller loads the log.
	StartFinding() (s Summary, ok bool)
	// Find returns the records of a range of keys in ascending order of revision, without values.
	Find(keys Range) ([]store.Replayed, error)
	// StopFinding releases what Find needs.
	StopFinding()
}

// These errors of Find tell the caller to use Records instead.
var (
	ErrManyRecords  = errors.New("ondemand: a pass over all records finds these keys faster")
	ErrManySearches = errors.New("ondemand: loading all keys is cheaper than further searches")
)

// A Range is the keys with From <= key < Until. An empty Until is no bound, so the zero Range has
// all keys.
type Range struct{ From, Until string }

// Key returns the range of one key.
func Key(key string) Range { return Range{key, key + "\x00"} }

// Contains reports whether the range has a key.
func (r Range) Contains(key string) bool { return key >= r.From && (r.Until == "" || key < r.Until) }

// A Summary describes records, including trimmed ones. That of a log that follows another process
// has only Newest and Flags.
type Summary struct {
	Records          int
	Newest           uint64
	Earliest, Latest int64           // creation times
	Flags            store.Operation // their union
	DeadlinesUpTo    uint64          // no later revision has a deadline; 0 if none has

	Tombstones int // of the whole log; Add and Merge leave it alone
}

// Add adds a record.
func (s *Summary) Add(r *store.Record) {
	one := Summary{
		Records:  1,
		Newest:   r.Revision,
		Earliest: r.Created,
		Latest:   r.Created,
		Flags:    r.Operation &^ r.Operation.Kind(),
	}
	if r.Deadline != 0 {
		one.DeadlinesUpTo = r.Revision
	}
	s.Merge(&one)
}

// Merge adds the records of another summary.
func (s *Summary) Merge(other *Summary) {
	if other.Records == 0 {
		return
	}
	if s.Records == 0 {
		s.Earliest, s.Latest = other.Earliest, other.Latest
	}
	s.Records += other.Records
	s.Newest = max(s.Newest, other.Newest)
	s.Earliest = min(s.Earliest, other.Earliest)
	s.Latest = max(s.Latest, other.Latest)
	s.Flags |= other.Flags
	s.DeadlinesUpTo = max(s.DeadlinesUpTo, other.DeadlinesUpTo)
}

// A Delegate gives a log that embeds it a Log, and no exported method.
type Delegate struct{ to Log }

// To returns the Delegate for a Log.
func To(log Log) Delegate { return Delegate{log} }

func (d Delegate) onDemandLog() Log { return d.to }

// Of returns the Log that a log is or has, or nil.
func Of(log any) Log {
	if d, ok := log.(interface{ onDemandLog() Log }); ok {
		return d.onDemandLog()
	}
	finder, _ := log.(Log)
	return finder
}

// A Switch turns loading on demand on. The options of the file store embed it.
type Switch struct{ on bool }

func (s *Switch) state() *bool { return &s.on }

// Options are a pointer to a struct that embeds a Switch.
type Options interface{ state() *bool }

// Enable turns the switch of o on.
func Enable(o Options) { *o.state() = true }

// IsEnabled reports whether Enable was called for o.
func IsEnabled(o Options) bool { return *o.state() }
