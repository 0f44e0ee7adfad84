package keys

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/revkv/kv"
	"github.com/revkv/kv/cmd/kv/internal/cli"
	"github.com/revkv/kv/cmd/kv/internal/copies"
	"github.com/revkv/kv/cmd/kv/internal/moment"
	"github.com/revkv/kv/cmd/kv/internal/ui"
	repo "github.com/revkv/kv/internal/repository"
	"github.com/revkv/kv/store"
)

// A job begins in the middle of a second, so its first writes share a point with good ones. If the
// points end at the revisions 300 and 340, the state at 326 is the first point and the writes 301 to
// 326, which the second point has saved.
//
// The second point lacks a write that was superseded and compacted before it was saved, and nothing
// tells the key of that write. If 310 is lost, any key of the first point can be outdated. The state
// is then that of the second point, without its writes after 326. Each key of those writes needs a
// proof of its state at 326: a saved write from 311 to 326, or its history in that point.

// errLostWrite means that a repository cannot prove the state at a revision.
var errLostWrite = errors.New("the repository lacks a write")

// A window collects the saved writes around a revision, from the first point that has reached it.
type window struct {
	revision uint64
	wants    func(key string) bool

	base, next             time.Time // of the points before and after it; zero if there is none
	baseNewest, nextNewest uint64

	// Of the next point:
	first     uint64                   // the first saved revision
	runStart  uint64                   // the revisions from it to runEnd are all saved
	runEnd    uint64                   // the last saved revision up to the wanted one
	following uint64                   // the number of saved revisions after that
	successor uint64                   // the first of them
	states    map[string]*store.Record // the last write of each wanted key up to the revision
	overtaken map[string]bool          // the wanted keys with a write after it
}

func newWindow(revision uint64, wants func(key string) bool) *window {
	return &window{revision: revision, wants: wants, states: map[string]*store.Record{}, overtaken: map[string]bool{}}
}

// add takes the writes of all keys, in the order of listSaved.
func (s *window) add(w *repo.Write) {
	if s.next.IsZero() && w.Newest < s.revision {
		s.base = w.Saved
		s.baseNewest = w.Newest
		return
	}
	s.addLater(w)
}

// addByTime is add for a window whose revision is the last saved one up to a time.
func (s *window) addByTime(w *repo.Write, at time.Time) {
	if s.next.IsZero() && !w.Saved.After(at) {
		s.base = w.Saved
		s.baseNewest = w.Newest
		s.revision = w.Newest
		return
	}
	isOfNext := s.next.IsZero() || w.Saved.Equal(s.next)
	switch {
	case !isOfNext, s.following > 0, copies.IsPlaceholder(w):
	case !time.Unix(0, w.Created).After(at):
		s.revision = w.Revision
	case w.Revision <= s.revision: // a recreated bucket counts anew
		s.revision = 0
	}
	s.addLater(w)
}

// endsWithoutHole reports whether the write after the revision is saved, or no point has one. A
// lost write has no time, so it can precede the time of addByTime.
func (s *window) endsWithoutHole() bool {
	return s.nextNewest <= s.revision || s.successor == s.revision+1
}

// addLater takes a write that was saved after the base.
func (s *window) addLater(w *repo.Write) {
	if s.next.IsZero() {
		s.next = w.Saved
		s.nextNewest = w.Newest
		s.first = w.Revision
	}
	if !w.Saved.Equal(s.next) || copies.IsPlaceholder(w) {
		return
	}
	if w.Revision > s.revision {
		if s.following == 0 {
			s.successor = w.Revision
		}
		s.following++
		if s.wants(w.Key) {
			s.overtaken[strings.Clone(w.Key)] = true
		}
		return
	}
	if s.runEnd == 0 || w.Revision != s.runEnd+1 {
		s.runStart = w.Revision
	}
	s.runEnd = w.Revision
	// The first point can be large, and has the other writes itself.
	if s.wants(w.Key) && (w.Superseded || !s.base.IsZero()) {
		state := w.Record
		state.Key = strings.Clone(w.Key)
		state.Value = bytes.Clone(w.Value)
		s.states[state.Key] = &state
	}
}

// lastLost returns the last revision up to the wanted one that the next point has not added, or 0.
func (s *window) lastLost() uint64 {
	if s.runEnd != s.revision {
		return s.revision
	}
	return s.runStart - 1
}

// continuesBase reports whether the saved writes lead from the base to the revision without a hole.
func (s *window) continuesBase(c *repo.Coverage) bool {
	isBetween := func(b repo.Break) bool { return b.Time.After(s.base) && !b.Time.After(s.next) }
	return !s.base.IsZero() && s.first > s.baseNewest && s.lastLost() == s.baseNewest && !slices.ContainsFunc(c.Breaks, isBetween)
}

// open returns the state at the revision. If that is unknown, the error matches errLostWrite.
func (s *window) open(env *cli.Env, dir, pattern string, c *repo.Coverage) (copies.Backup, error) {
	if s.continuesBase(c) {
		base, err := env.Copies.FindBackup(dir, env.Bucket, &moment.Moment{Time: s.base})
		if err != nil {
			return base, err
		}
		return env.Copies.AtRevision(base, s.revision, s.states)
	}
	next, err := env.Copies.FindBackup(dir, env.Bucket, &moment.Moment{Time: s.next})
	if err != nil {
		return next, err
	}
	db, err := env.Copies.Mount(next.Rewound())
	if err != nil {
		return next, next.Explain(err)
	}
	defer db.Close() // it is only read
	b, err := db.Bucket(env.Ctx, env.Bucket)
	if err != nil {
		return next, next.Explain(err)
	}
	states, err := s.overtakenStates(env, b)
	if err != nil {
		return next, err
	}
	if err := s.checkNoneVanished(env, b, pattern); err != nil {
		return next, err
	}
	return env.Copies.AtRevision(next, s.revision, states)
}

// overtakenStates returns the states that b, the bucket of the next point, needs for AtRevision.
func (s *window) overtakenStates(env *cli.Env, b *kv.Bucket) (map[string]*store.Record, error) {
	states := map[string]*store.Record{}
	var unknown []string
	for _, key := range slices.Sorted(maps.Keys(s.overtaken)) {
		state := s.states[key]
		if s.lastLost() == 0 || state != nil && state.Revision > s.lastLost() {
			states[key] = state
			continue
		}
		_, err := b.GetAt(env.Ctx, key, s.revision)
		switch {
		case errors.Is(err, kv.ErrKeyNotFound), errors.Is(err, kv.ErrHistoryTrimmed) && s.isNew(env, b, key):
			states[key] = nil
		case errors.Is(err, kv.ErrHistoryTrimmed):
			unknown = append(unknown, ui.Quoted(key))
		case err != nil:
			return nil, err
		}
	}
	if len(unknown) > 0 {
		return nil, fmt.Errorf("%w up to revision %d, which may have changed %s", errLostWrite, s.lastLost(), ui.Names(unknown))
	}
	return states, nil
}

// isNew reports whether a key of b has got a value after the revision, and had none then.
// ChangesSince can prove that where GetAt fails. It ignores expired values, so a renewed lease
// would look new too.
func (s *window) isNew(env *cli.Env, b *kv.Bucket, key string) bool {
	changes, err := b.ChangesSince(env.Ctx, key, s.revision, kv.AnyKey())
	return err == nil && len(changes) == 1 && changes[0].Before.Operation != kv.Put && changes[0].Now.Expires.IsZero()
}

// checkNoneVanished returns an error if a lost write after the revision can have removed a wanted key
// from b, the bucket of the next point.
func (s *window) checkNoneVanished(env *cli.Env, b *kv.Bucket, pattern string) error {
	if s.revision+s.following == s.nextNewest || s.overtaken[pattern] {
		return nil
	}
	_, err := b.ChangesSince(env.Ctx, pattern, s.revision, kv.Prefix(env.Prefix))
	trimmed, ok := errors.AsType[*kv.TrimmedError](err)
	if !ok {
		return err
	}
	hasVanished := func(key string) bool { return s.wants(key) && !s.overtaken[key] }
	if trimmed.Gone || slices.ContainsFunc(trimmed.Keys, hasVanished) {
		return fmt.Errorf("%w after it, which may have removed a key", errLostWrite)
	}
	return nil
}
