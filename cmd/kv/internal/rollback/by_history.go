package rollback

import (
	"bytes"
	"context"
	"errors"
	"slices"
	"sort"
	"strings"

	"github.com/revkv/kv"
	"github.com/revkv/kv/cmd/kv/internal/backend"
)

// This file reads earlier states from the history of the bucket. A call of ChangesSince counts the
// revisions of the bucket, so a call for each key takes quadratic time (BenchmarkRevertBy). Most
// keys therefore share one call for the beginning of the range, or need only GetAt.

// A pastState is the result of ChangesSince.
type pastState struct {
	changes []kv.Change
	unknown []string
	gone    bool // see kv.TrimmedError
}

func (v *survey) readPast(ctx context.Context, pattern string, revision uint64) (p *pastState, err error) {
	p = new(pastState)
	p.changes, err = v.bucket.ChangesSince(ctx, pattern, revision, kv.Prefix(v.Prefix), kv.AnyKey())
	if trimmed, ok := errors.AsType[*kv.TrimmedError](err); ok {
		p.unknown = trimmed.Keys
		p.gone = trimmed.Gone
		return p, nil
	}
	return p, err
}

// pastAt returns the state of all selected keys at a revision. It reads each revision once.
func (v *survey) pastAt(ctx context.Context, revision uint64) (p *pastState, err error) {
	if v.pasts[revision] == nil {
		v.pasts[revision], err = v.readPast(ctx, v.Pattern, revision)
	}
	return v.pasts[revision], err
}

// beginnings returns the revisions at which to look for keys that the range has removed. The bucket
// reports them only for a revision up to which it lacks a write, so the first hole counts too.
func (v *survey) beginnings() []uint64 { return []uint64{v.after, max(v.holes.firstInRange, v.after)} }

// A finding is what the bucket knows about an earlier state of a key.
type finding struct {
	isKnown bool
	change  *kv.Change // nil if the state is unknown, or equal to the present one
}

func (p *pastState) of(key string) finding {
	if _, isUnknown := slices.BinarySearch(p.unknown, key); isUnknown {
		return finding{}
	}
	// The search function of package slices would copy each large element.
	i, found := sort.Find(len(p.changes), func(i int) int { return strings.Compare(key, p.changes[i].Now.Key) })
	if !found {
		return finding{isKnown: true}
	}
	return finding{isKnown: true, change: &p.changes[i]}
}

// stateAt returns the state of one key at a revision.
func (v *survey) stateAt(ctx context.Context, key string, revision uint64) (finding, error) {
	before, err := v.bucket.GetAt(ctx, key, revision)
	if err != nil || !before.Expires.IsZero() { // only ChangesSince proves a new key, and keeps a deadline
		p, err := v.readPast(ctx, key, revision)
		return p.of(key), err
	}
	now, err := backend.Local{Bucket: v.bucket}.GetOrMarker(ctx, key)
	if errors.Is(err, kv.ErrKeyNotFound) {
		return finding{}, nil
	}
	isSame := now.Operation == kv.Put && now.Expires.IsZero() && bytes.Equal(now.Value, before.Value) && backend.SameHeaders(now.Headers, before.Headers)
	if isSame {
		return finding{isKnown: true}, err
	}
	return finding{isKnown: true, change: &kv.Change{Before: before, Now: now}}, err
}

// stateBeforeRun returns the state of a key before its run, according to the bucket alone.
//
// The bucket proves the state right before the first kept revision of the run. That is the wrong
// one if a hole hides a marker, because nothing tells who has written that marker:
//
//	1 put a   2 delete a (gone)   [3 put a]                  a looks new, but the job may have deleted it
//	1 put a   [2 put a]   3 delete a (gone)   [4 put a]      the run may begin at 4
func (v *survey) stateBeforeRun(ctx context.Context, key string, t *trail) (f finding, err error) {
	for _, revision := range t.resumed {
		step, err := v.stateAt(ctx, key, revision-1)
		if err != nil || !step.isKnown || step.change != nil && step.change.Before.Revision == 0 {
			return finding{}, err
		}
	}
	followsHole := v.holes.firstInRange > 0 && v.holes.firstInRange < t.run
	if t.run == t.oldest {
		start, err := v.pastAt(ctx, v.after)
		if f = start.of(key); err != nil || !f.isKnown || !followsHole {
			return f, err
		}
	}
	hadNoValue := f.isKnown && f.change != nil && f.change.Before.Revision == 0
	if !hadNoValue || !backend.IsFirst(v.bucket, kv.Entry{Key: key, Revision: t.run}) { // a new key needs no call
		f, err = v.stateAt(ctx, key, t.run-1)
	}
	hasPredecessor := t.followsMarker || f.change != nil && f.change.Before.Revision > 0 || f.change == nil && t.hasValue
	if err != nil || !f.isKnown || !followsHole || hasPredecessor {
		return f, err
	}
	if t.oldest < t.run || t.saved.beginsBefore(t.run) {
		return finding{}, nil
	}
	// The key looks new, so it must have had no value since the range began.
	for _, revision := range v.beginnings() {
		p, err := v.pastAt(ctx, revision)
		earlier := p.of(key)
		hadValue := earlier.change != nil && earlier.change.Before.Operation == kv.Put || earlier.change == nil && t.hasValue
		if err != nil || !earlier.isKnown || hadValue {
			return finding{}, err
		}
	}
	return f, nil
}
