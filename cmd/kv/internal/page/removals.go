package page

import (
	"errors"
	"strconv"
	"strings"

	"github.com/revkv/kv"
	"github.com/revkv/kv/cmd/kv/internal/rollback"
	"github.com/revkv/kv/internal/outer/inside"
	"github.com/revkv/kv/internal/outer/onserver"
	"github.com/revkv/kv/kvundo"
)

// The page holds some things still while the bucket changes: a preview, a list under the pointer, and
// the text of an editor. It names their revisions, and the server says what has become of them. That
// does not depend on what the page has seen in between, so it also works for a tab that was hidden.

// removals tells the page which of the rows that it holds still are out of date.
type removals struct {
	Lost   []uint64 `json:"lost,omitempty"` // the revisions in the list "held" that are no longer kept
	Shreds uint32   `json:"shreds"`         // it changes with each shred, which leaves no name
}

func (r *request) removals() (removals, error) {
	found := removals{Shreds: inside.KV.ShredSource(r.bucket.Bucket).Marks.Sum()}
	engine := inside.KV.EngineOf(r.bucket.Bucket).Engine
	for text := range strings.FieldsSeq(r.Get("held")) {
		revision, err := strconv.ParseUint(text, 10, 64)
		if err != nil {
			return found, requestErrorf("%q is not a revision.", text)
		}
		if kept, _, _ := engine.Revision(engine.KeyOf(revision), revision); kept == nil {
			found.Lost = append(found.Lost, revision)
		}
	}
	return found, nil
}

// A fate says what has become of a revision.
type fate string

const (
	fateKept     fate = "kept"
	fateReplaced fate = "replaced" // by later revisions, as far as the bucket knows
	fatePurged   fate = "purged"
	fateShredded fate = "shredded"
	fateGone     fate = "gone" // with its whole key, which has expired, or whose marker was removed
)

// A present is the state of a key that the user is editing.
type present struct {
	Fate   fate      `json:"fate"`             // of the edited revision
	Newest *revision `json:"newest,omitempty"` // nil if the key has none, or if it is the edited one
	Value  *view     `json:"value,omitempty"`  // of Newest, unless that is a marker
}

// present describes a key of which the page has the revision "last", with the time "created". If the
// page already knows that this revision is lost, "newest" is the one that the key had then, or 0.
func (s *Server) present(r *request) (any, error) {
	created, err := r.time("created")
	if err != nil {
		return nil, err
	}
	edited := revision{Revision: r.last, Created: created}
	e, err := onserver.GetOrMarker(r.Context(), r.bucket.Bucket, r.key)
	if err != nil && !errors.Is(err, kv.ErrKeyNotFound) {
		return nil, err
	}
	history, err := r.history(r.key) // second, so that the fate includes all writes up to e
	if err != nil {
		return nil, err
	}
	p := present{Fate: r.fateOf(edited, history)}
	// The marker of a purge can have been trimmed or removed. The search reads files, so it is not repeated.
	wasSearched := r.Has("newest") && r.newest == e.Revision
	if (p.Fate == fateReplaced || p.Fate == fateGone) && r.last > 0 && !wasSearched {
		purges, err := inside.KV.Purges(r.Context(), r.bucket.Bucket, nil)
		if err != nil {
			return nil, err
		}
		if purges.Follow(r.key, created) {
			p.Fate = fatePurged
		}
	}
	if newest := revisionOf(e); e.Revision > 0 && !newest.is(edited) {
		p.Newest = &newest
	}
	if p.Newest != nil && e.Operation == kv.Put {
		p.Value, err = s.viewOfEntry(r, e)
	}
	return p, err
}

// fateOf returns the fate of a revision of the request's key, whose history is oldest first.
func (r *request) fateOf(edited revision, history []revision) fate {
	for _, kept := range history {
		if kept.is(edited) {
			return fateKept
		}
	}
	switch {
	case inside.KV.ShredSource(r.bucket.Bucket).Marks.Follow(r.key, edited.Created.UnixNano()):
		return fateShredded
	case len(history) > 0 && history[0].Revision < edited.Revision: // it has expired between two others
		return fateReplaced
	case r.beginsWithPurge(r.key):
		return fatePurged
	case len(history) == 0, history[0].Before != nil:
		return fateGone
	}
	return fateReplaced
}

// beginsWithPurge reports whether the oldest revision of a key is a purge marker, and not that of an
// expiry.
func (r *request) beginsWithPurge(key string) bool {
	oldest, isKept := inside.KV.EngineOf(r.bucket.Bucket).Engine.Oldest(key)
	return isKept && inside.KV.LocalOf(r.bucket.Bucket).IsPurge(&oldest)
}

// isPurged reports whether a purge explains why a key is left alone. If the key has a value again, that
// can hold reverted data, so a purge explains only why its earlier state is unknown.
func (r *request) isPurged(v kvundo.Verdict) bool {
	if !r.beginsWithPurge(v.Key) {
		return false
	}
	_, err := r.bucket.Get(r.Context(), v.Key)
	oldest, _ := inside.KV.EngineOf(r.bucket.Bucket).Engine.Oldest(v.Key)
	return err != nil || rollback.IsUnknown(v) && r.at > 0 && oldest.Revision > r.at
}
