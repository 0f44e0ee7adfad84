package keys

import (
	"fmt"
	"time"

	"github.com/revkv/kv/cmd/kv/internal/cli"
	"github.com/revkv/kv/cmd/kv/internal/copies"
	"github.com/revkv/kv/cmd/kv/internal/failure"
	"github.com/revkv/kv/cmd/kv/internal/ui"
	repo "github.com/revkv/kv/internal/repository"
)

// suggestPoint adds to the error of "revert --from" with a revision of a key the command that
// selects the same state by its time. If no point is known to hold that state, it says why instead.
func suggestPoint(env *cli.Env, usage error, keys scope, dir string, revision uint64) error {
	if copies.KindOf(dir) != copies.Repository || cli.CheckPattern(keys.pattern) != nil {
		return usage
	}
	env.SelectKeys(keys.pattern)
	saved, err := findPoint(env, usage, keys, dir, revision)
	if err != nil {
		return err
	}
	line := env.CorrectedLine([]string{env.Bucket, keys.pattern}, "--at", ui.ExactTime(saved))
	return failure.Hint(usage, "To restore revision %d: %s", revision, line)
}

// findPoint returns the time of a point in which the selected keys have their state at a revision.
// If none is known, it returns usage with the reason.
func findPoint(env *cli.Env, usage error, keys scope, dir string, revision uint64) (time.Time, error) {
	wants := func(key string) bool { return env.Copies.WantsKey(key) && !keys.spares(key) }
	search := pointSearch{pattern: keys.pattern, wants: wants, overtaken: map[int64]bool{}}
	search.revision = revision
	coverage, err := listSaved(env, dir, func(string) bool { return true }, search.add)
	if err != nil {
		return time.Time{}, failure.Hint(usage, "The repository cannot be read: %v", err)
	}
	args := env.Words[1:]
	isOfKey := len(args) > 2 && !cli.HasWildcardToken(keys.pattern)
	var reason string
	switch {
	case search.found == nil:
		reason = "was not found in the backup"
	case search.isAmbiguous(coverage):
		reason = ambiguousRevision
	case isOfKey && search.found.Key != keys.pattern:
		reason = fmt.Sprintf("belongs to key %s", ui.Quoted(search.found.Key))
	case search.point(coverage).IsZero():
		reason = "was saved together with later writes, so no point is known to restore it"
	default:
		return search.point(coverage), nil
	}
	return time.Time{}, failure.Hint(usage, "Revision %d %s.", revision, reason)
}

// A pointSearch finds a point in which the wanted keys have their state at a revision of the bucket.
type pointSearch struct {
	revisionSearch
	pattern   string
	following uint64 // the listed writes after the revision in its point
	wants     func(key string) bool
	lastSaved time.Time      // of the last wanted write up to the revision
	overtaken map[int64]bool // the points that add a later wanted write, by their Unix nanoseconds
}

func (s *pointSearch) add(w *repo.Write) error {
	if s.found != nil && w.Revision > s.revision && w.Saved.Equal(s.found.Saved) {
		s.following++
	}
	switch {
	case !s.wants(w.Key):
	case w.Revision > s.revision:
		s.overtaken[w.Saved.UnixNano()] = true
	default:
		s.lastSaved = w.Saved
	}
	return s.revisionSearch.add(w)
}

// point returns the time of the point, or the zero time. The revision must have been found.
func (s *pointSearch) point(c *repo.Coverage) time.Time {
	// A later write that the point lacks can have removed another key.
	isKnown := s.pattern == s.found.Key || s.revision+s.following == s.found.Newest
	if isKnown && !s.overtaken[s.found.Saved.UnixNano()] {
		return s.found.Saved
	}
	// An earlier point has the same state, unless the listing lacks a write in between.
	isComplete := c.Unsaved == 0 && len(c.Breaks) == 0 && len(c.Missing) == 0 && len(c.Damage) == 0
	if isComplete && s.lastSaved.Before(s.found.Saved) {
		return s.lastSaved
	}
	return time.Time{}
}
