package kv

import (
	"cmp"
	"fmt"

	"github.com/revkv/kv/internal/mvcc"
	"github.com/revkv/kv/internal/subject"
)

// A ListOption is an option of Entries, EntriesAt and Keys: [Prefix], [Between], [After], [Limit],
// [Reverse], [MetaOnly] or [AnyKey].
type ListOption interface{ list(*selection) }

// A WatchOption is an option of Watch and WatchFiltered: [Prefix], [Between], [IncludeHistory],
// [UpdatesOnly], [IgnoreDeletes], [ResumeAfter], [ResumeFromRevision], [EveryRevision], [MetaOnly] or
// [AnyKey].
type WatchOption interface{ watch(*selection) }

// A selection is what the options of a listing or a watch say.
type selection struct {
	from, until string // see subject.Pattern.Within
	prefix      string
	anyKey      bool
	metaOnly    bool

	after   string
	limit   int // 0 if there is none
	reverse bool

	watch    mvcc.WatchOptions // without the patterns
	position string            // where a watch continues; empty if that is a revision or the beginning

	fault *OptionError // of the first invalid option
}

// selector is every option of a listing or a watch.
type selector func(*selection)

func (f selector) list(s *selection)  { f(s) }
func (f selector) watch(s *selection) { f(s) }

// choose applies the options that are not nil, each by way of its method.
func choose[O comparable](s *selection, opts []O, apply func(O, *selection)) {
	var none O
	for _, o := range opts {
		if o != none {
			apply(o, s)
		}
	}
}

// reject notes an invalid option.
func (s *selection) reject(option, format string, args ...any) {
	s.fault = cmp.Or(s.fault, &OptionError{Option: option, Reason: fmt.Sprintf(format, args...)})
}

// check returns the error of an invalid option, and narrows the bounds to the prefix.
func (s *selection) check(op string) error {
	if s.watch.History && s.watch.UpdatesOnly {
		s.reject("UpdatesOnly", "cannot be used with IncludeHistory")
	}
	if reason := subject.CheckPrefix(s.prefix); reason != "" && !s.anyKey {
		s.reject("Prefix", "is %q, and no key begins with that: %s", s.prefix, reason)
	}
	if s.after != "" && keyFault(s.after, s.anyKey) != "" {
		s.reject("After", "is not a key: %q: %s", s.after, subject.CheckKey(s.after))
	}
	if s.fault != nil {
		s.fault.Op = op
		return s.fault
	}
	if s.prefix != "" {
		bounds := subject.Pattern{From: s.from, Until: s.until}.Within(s.prefix, subject.AfterPrefix(s.prefix))
		s.from, s.until = bounds.From, bounds.Until
	}
	return nil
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
	return selector(func(s *selection) { s.metaOnly = true })
}

// After starts a listing behind a key, in the direction of the listing. The key need not exist. With
// [Limit] it pages: pass the last key of the previous page, and "" for the first one.
func After(key string) ListOption {
	return selector(func(s *selection) { s.after = key })
}

// Limit ends a listing after n keys. n must be positive.
func Limit(n int) ListOption {
	return selector(func(s *selection) {
		if s.limit = n; n <= 0 {
			s.reject("Limit", "is %d, the least is 1", n)
		}
	})
}

// Reverse lists keys in descending order.
func Reverse() ListOption {
	return selector(func(s *selection) { s.reverse = true })
}

// IncludeHistory makes a watch begin with all kept revisions, not only with the newest of each key.
func IncludeHistory() WatchOption {
	return selector(func(s *selection) { s.watch.History = true })
}

// UpdatesOnly makes a watch begin with the next write. It has no event with CaughtUp, as in the NATS
// client.
func UpdatesOnly() WatchOption {
	return selector(func(s *selection) { s.watch.UpdatesOnly = true })
}

// IgnoreDeletes leaves markers out of a watch.
func IgnoreDeletes() WatchOption {
	return selector(func(s *selection) { s.watch.IgnoreDeletes = true })
}

// ResumeFromRevision makes a watch begin with revision r: it delivers every kept revision from r
// on, whether or not its key has a newer one. r must be at least 1. To continue after the last
// revision received, pass that plus one. Revisions below r are never delivered, even if they are
// written later.
func ResumeFromRevision(r uint64) WatchOption {
	return selector(func(s *selection) {
		if s.watch.From, s.watch.Log = r, true; r == 0 {
			s.reject("ResumeFromRevision", "is 0, the first revision is 1")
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
	return selector(func(s *selection) { s.watch.From, s.watch.Seen = revision+1, revision })
}

// Resume continues a watch behind a position that [Bucket.Position] has returned. It is [ResumeAfter] for programs that
// keep their position outside of the database. An empty position is the beginning. If the bucket does not have the
// revisions any more that the program has seen, or the program would miss something, the error matches
// [ErrPositionLost], and the program starts over with an empty position.
func Resume(position string) WatchOption {
	return selector(func(s *selection) { s.position = position })
}

// EveryRevision makes a watch skip no revision that is written after it began. Without it, a watcher
// can skip revisions that History or a TTL removes before it reads them.
//
// The bucket keeps up to limit unread revisions for the watcher, with their values, but not more
// than 64 MiB. If more are unread, the watch ends with [ErrWatcherLagged], as soon as it has caught
// up. A new watch with [ResumeFromRevision] then continues with the revisions that the bucket still
// has. limit must be positive. Expired revisions are skipped all the same.
func EveryRevision(limit int) WatchOption {
	return selector(func(s *selection) {
		if s.watch.Limit = limit; limit <= 0 {
			s.reject("EveryRevision", "is %d, the least is 1", limit)
		}
	})
}
