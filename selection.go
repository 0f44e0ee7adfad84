package kv

import (
	"fmt"

	"github.com/revkv/kv/internal/mvcc"
	"github.com/revkv/kv/internal/subject"
)

// A ListOption is an option of Entries, EntriesAt and Keys: [Prefix], [Between], [After], [Limit],
// [Reverse], [MetaOnly] or [AnyKey].
type ListOption interface{ list(*listOptions) error }

// A WatchOption is an option of Watch and WatchFiltered: [Prefix], [Between], [IncludeHistory],
// [UpdatesOnly], [IgnoreDeletes], [ResumeAfter], [ResumeFromRevision], [EveryRevision], [MetaOnly] or
// [AnyKey].
type WatchOption interface{ watch(*watchOptions) error }

// A selection is what both listings and watches learn from their options.
type selection struct {
	from, until string // see subject.Pattern.Within
	prefix      string
	anyKey      bool
	metaOnly    bool
	fault       error // the first *OptionError
}

type listOptions struct {
	selection
	after   string
	limit   int // 0 if there is none
	reverse bool
}

type watchOptions struct {
	selection
	*mvcc.WatchOptions        // without the patterns
	position           string // where the watch continues; empty if that is a revision or the beginning
}

// An option changes one of these.
type (
	selector    func(*selection)
	listOption  func(*listOptions)
	watchOption func(*watchOptions)
)

func (f selector) list(o *listOptions) error      { f(&o.selection); return o.fault }
func (f selector) watch(o *watchOptions) error    { f(&o.selection); return o.fault }
func (f listOption) list(o *listOptions) error    { f(o); return o.fault }
func (f watchOption) watch(o *watchOptions) error { f(o); return o.fault }

// parse applies options up to the first invalid one.
func (o *listOptions) parse(op string, opts []ListOption) error {
	for _, opt := range opts {
		if opt != nil && opt.list(o) != nil {
			break
		}
	}
	if o.after != "" && keyFault(o.after, o.anyKey) != "" {
		o.reject("After", "is not a key: %q: %s", o.after, subject.CheckKey(o.after))
	}
	return o.finish(op)
}

// parse applies options up to the first invalid one.
func (o *watchOptions) parse(op string, opts []WatchOption) error {
	o.WatchOptions = new(mvcc.WatchOptions)
	for _, opt := range opts {
		if opt != nil && opt.watch(o) != nil {
			break
		}
	}
	if o.History && o.UpdatesOnly {
		o.reject("UpdatesOnly", "cannot be used with IncludeHistory")
	}
	return o.finish(op)
}

// reject notes an invalid option, unless it is not the first.
func (s *selection) reject(option, format string, args ...any) {
	if s.fault == nil {
		s.fault = &OptionError{Option: option, Reason: fmt.Sprintf(format, args...)}
	}
}

// finish narrows the bounds to the prefix, and returns the error of an invalid option.
func (s *selection) finish(op string) error {
	if s.prefix != "" {
		if reason := subject.CheckPrefix(s.prefix); reason != "" && !s.anyKey {
			s.reject("Prefix", "is %q, and no key begins with that: %s", s.prefix, reason)
		}
		bounds := subject.Pattern{From: s.from, Until: s.until}.Within(s.prefix, subject.AfterPrefix(s.prefix))
		s.from, s.until = bounds.From, bounds.Until
	}
	if e, ok := s.fault.(*OptionError); ok {
		e.Op = op
	}
	return s.fault
}

// Prefix selects the keys that begin with prefix, which may end anywhere: with the pattern ">",
// Prefix("user-") has user-1 and user-2. The wildcards of patterns stand for whole tokens instead.
func Prefix(prefix string) interface {
	ListOption
	WatchOption
} {
	return selector(func(s *selection) { s.prefix = prefix })
}

// Between selects the keys from one up to, but without, another one, in the order of their bytes. The
// keys need not exist. An empty one is no bound.
func Between(from, until string) interface {
	ListOption
	WatchOption
} {
	return selector(func(s *selection) {
		if s.from, s.until = from, until; until != "" && from >= until {
			s.reject("Between", "ends at %q, which is not behind %q", until, from)
		}
	})
}

// MetaOnly leaves out values: every Value is empty.
func MetaOnly() interface {
	ListOption
	WatchOption
} {
	return metaOnly{}
}

// metaOnly is no selector, so that programs can compare options with it.
type metaOnly struct{}

func (metaOnly) list(o *listOptions) error   { o.metaOnly = true; return nil }
func (metaOnly) watch(o *watchOptions) error { o.metaOnly = true; return nil }

// After starts a listing behind a key, in the direction of the listing. The key need not exist. With
// [Limit] it pages: pass the last key of the previous page, and "" for the first one.
func After(key string) ListOption {
	return listOption(func(o *listOptions) { o.after = key })
}

// Limit ends a listing after n keys. n must be positive.
func Limit(n int) ListOption {
	return listOption(func(o *listOptions) {
		if o.limit = n; n <= 0 {
			o.reject("Limit", "is %d, the least is 1", n)
		}
	})
}

// Reverse lists keys in descending order.
func Reverse() ListOption {
	return listOption(func(o *listOptions) { o.reverse = true })
}

// IncludeHistory makes a watch begin with all kept revisions, not only with the newest of each key.
func IncludeHistory() WatchOption {
	return watchOption(func(o *watchOptions) { o.History = true })
}

// UpdatesOnly makes a watch begin with the next write. It has no event with CaughtUp, as in the NATS
// client.
func UpdatesOnly() WatchOption {
	return watchOption(func(o *watchOptions) { o.UpdatesOnly = true })
}

// IgnoreDeletes leaves markers out of a watch.
func IgnoreDeletes() WatchOption {
	return watchOption(func(o *watchOptions) { o.IgnoreDeletes = true })
}

// ResumeFromRevision makes a watch begin with revision r: it delivers every kept revision from r
// on, whether or not its key has a newer one. r must be at least 1. To continue after the last
// revision received, pass that plus one. Revisions below r are never delivered, even if they are
// written later.
func ResumeFromRevision(r uint64) WatchOption {
	return watchOption(func(o *watchOptions) {
		if o.From, o.Log = r, true; r == 0 {
			o.reject("ResumeFromRevision", "is 0, the first revision is 1")
		}
	})
}

// ResumeAfter continues a watch behind the last revision that a program has seen, which can be 0. It
// is [ResumeFromRevision] with the next one. But if the program would miss something, the error matches
// [ErrPositionLost], and it starts over without this option: the bucket has not reached that revision, because it
// was restored from an older backup or created again, or a key has ended since without a revision that says so.
//
// A revision is enough for a program that keeps it in the same database, with [Bucket.Attach]. Elsewhere, [Resume] is
// safer.
func ResumeAfter(revision uint64) WatchOption {
	return watchOption(func(o *watchOptions) { o.From, o.Seen = revision+1, revision })
}

// Resume continues a watch behind a position that [Bucket.Position] has returned. It is [ResumeAfter] for programs that
// keep their position outside of the database. An empty position is the beginning. If the bucket does not have the
// revisions any more that the program has seen, or the program would miss something, the error matches
// [ErrPositionLost], and the program starts over with an empty position.
func Resume(position string) WatchOption {
	return watchOption(func(o *watchOptions) { o.position = position })
}

// EveryRevision makes a watch skip no revision that is written after it began. Without it, a watcher
// can skip revisions that History or a TTL removes before it reads them.
//
// The bucket keeps up to limit unread revisions for the watcher, with their values, but not more
// than 64 MiB. If more are unread, the watch ends with [ErrWatcherLagged], as soon as it has caught
// up. A new watch with [ResumeFromRevision] then continues with the revisions that the bucket still
// has. limit must be positive. Expired revisions are skipped all the same.
func EveryRevision(limit int) WatchOption {
	return watchOption(func(o *watchOptions) {
		if o.Limit = limit; limit <= 0 {
			o.reject("EveryRevision", "is %d, the least is 1", limit)
		}
	})
}
