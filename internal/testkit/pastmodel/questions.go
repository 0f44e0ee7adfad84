package pastmodel

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
)

// sampleSize is how many revisions and exact patterns the listings of a crowd are asked about.
const sampleSize = 6

var errDryRun = errors.New("dry run")

// An exam compares the answers of a bucket with its record.
type exam struct {
	t      *testing.T
	place  Place
	keys   []string
	bucket *kv.Bucket
	record *record

	asked, answered map[string]int // by call
	wrong           string         // the first wrong answer or needless refusal
}

func (x *exam) isCrowd() bool { return len(x.keys) > sampleSize }

// matching returns the keys that match a pattern whose wildcard, if any, is at its end.
func (x *exam) matching(pattern string) []string {
	prefix := strings.TrimRight(pattern, "*>")
	return slices.DeleteFunc(slices.Clone(x.keys), func(key string) bool {
		return !strings.HasPrefix(key, prefix)
	})
}

// revisions returns the revisions to ask about: all, or a sample for a crowd.
func (x *exam) revisions() (revisions []uint64) {
	stride := uint64(1)
	if x.isCrowd() {
		stride += x.record.last / sampleSize
	}
	for revision := uint64(0); revision <= x.record.last; revision += stride {
		revisions = append(revisions, revision)
	}
	return revisions
}

// revisionsOf is revisions for one key. It includes those at which the key has changed.
func (x *exam) revisionsOf(key string) []uint64 {
	revisions := x.revisions()
	for _, e := range x.record.events[key] {
		revisions = append(revisions, e.revision-1, e.revision)
	}
	slices.Sort(revisions)
	return slices.Compact(revisions)
}

func (x *exam) askAll() {
	for _, key := range x.keys {
		for _, revision := range x.revisionsOf(key) {
			e, err := x.bucket.GetAt(x.t.Context(), key, revision)
			x.checkEntry("GetAt", key, revision, e, err)
		}
	}
	patterns := append([]string{">", "config.*", "job.>"}, x.keys[:sampleSize]...)
	for _, revision := range x.revisions() {
		for _, pattern := range patterns {
			x.askEntriesAt(pattern, revision)
			x.askChangesSince(pattern, revision)
		}
	}
	if x.place.ReadOnly {
		return
	}
	x.dryRun(x.askTxGetAt)
	for _, key := range x.keys {
		x.dryRun(func(tx *kv.Tx) { x.askTxUndo(tx, key) })
	}
	// These come last, because they write revisions that the record does not have.
	for _, key := range x.keys {
		x.askUndo(key)
		if evicts(x.bucket.Config()) {
			time.Sleep(x.place.EvictionLag)
		}
	}
}

// isAnswer counts a question, and reports whether it was answered rather than refused.
func (x *exam) isAnswer(call string, err error) bool {
	x.asked[call]++
	if errors.Is(err, kv.ErrHistoryTrimmed) {
		return false
	}
	require.NoError(x.t, err, call)
	x.answered[call]++
	return true
}

func (x *exam) check(call, key string, revision uint64, state string) {
	states := x.record.states(key, revision)
	if x.wrong == "" && !slices.Contains(states, state) {
		x.wrong = fmt.Sprintf("%s says that %s had %.4q at revision %d, want one of %.4q",
			call, key, state, revision, states)
	}
}

// checkRefusal requires that an exact place refuses no state that it retains.
func (x *exam) checkRefusal(call, key string, revision uint64, err error) {
	if !x.place.Exact || x.wrong != "" || !errors.Is(err, kv.ErrHistoryTrimmed) {
		return
	}
	written := x.record.lastWrite(key, revision)
	if _, missing := x.bucket.GetRevision(x.t.Context(), key, written); missing == nil {
		x.wrong = fmt.Sprintf("%s refuses %s at revision %d, although revision %d is retained: %v",
			call, key, revision, written, err)
	}
}

func (x *exam) checkEntry(call, key string, revision uint64, e kv.Entry, err error) {
	if errors.Is(err, kv.ErrKeyNotFound) && !errors.Is(err, kv.ErrHistoryTrimmed) {
		err = nil
	}
	x.checkRefusal(call, key, revision, err)
	if x.isAnswer(call, err) {
		x.check(call, key, revision, string(e.Value))
	}
}

func (x *exam) askEntriesAt(pattern string, revision uint64) {
	listed := map[string]string{}
	var failure error
	for e, err := range x.bucket.EntriesAt(x.t.Context(), pattern, revision) {
		if err != nil {
			failure = err
			break
		}
		listed[e.Key] = string(e.Value)
	}
	isComplete := x.isAnswer("EntriesAt", failure)
	for _, key := range x.matching(pattern) {
		if state, found := listed[key]; found || isComplete {
			x.check("EntriesAt "+pattern, key, revision, state)
		} else {
			x.checkRefusal("EntriesAt "+pattern, key, revision, failure)
		}
	}
}

func (x *exam) askChangesSince(pattern string, revision uint64) {
	changes, err := x.bucket.ChangesSince(x.t.Context(), pattern, revision)
	x.isAnswer("ChangesSince", err)
	// A refusal that names all its keys still vouches for the others.
	trimmed, isRefused := errors.AsType[*kv.TrimmedError](err)
	for _, key := range x.matching(pattern) {
		i := slices.IndexFunc(changes, func(c kv.Change) bool { return c.Now.Key == key })
		switch {
		case i >= 0:
			x.check("ChangesSince "+pattern, key, revision, string(changes[i].Before.Value))
		case !isRefused || (!trimmed.Gone && !slices.Contains(trimmed.Keys, key)):
			x.check("ChangesSince "+pattern, key, revision, current(x.t, x.bucket, key))
		case key == pattern || slices.Contains(trimmed.Keys, key):
			x.checkRefusal("ChangesSince "+pattern, key, revision, err)
		}
	}
}

func (x *exam) dryRun(f func(*kv.Tx)) {
	_, err := x.bucket.Transact(x.t.Context(), func(tx *kv.Tx) error {
		f(tx)
		return errDryRun
	})
	require.ErrorIs(x.t, err, errDryRun)
}

func (x *exam) askTxGetAt(tx *kv.Tx) {
	for _, key := range x.keys {
		for _, revision := range x.revisionsOf(key) {
			e, err := tx.GetAt(key, revision)
			x.checkEntry("Tx.GetAt", key, revision, e, err)
		}
	}
}

func (x *exam) askTxUndo(tx *kv.Tx, key string) {
	newest, err := tx.Newest(key)
	if errors.Is(err, kv.ErrKeyNotFound) {
		return
	}
	require.NoError(x.t, err)
	err = tx.Undo(key, newest.Revision)
	x.checkRefusal("Tx.Undo", key, newest.Revision-1, err)
	if isRejection(err) || !x.isAnswer("Tx.Undo", err) {
		return
	}
	e, err := tx.Get(key)
	if !errors.Is(err, kv.ErrKeyNotFound) {
		require.NoError(x.t, err)
	}
	x.check("Tx.Undo", key, newest.Revision-1, string(e.Value))
}

func (x *exam) askUndo(key string) {
	newest, err := x.bucket.Newest(x.t.Context(), key)
	if errors.Is(err, kv.ErrKeyNotFound) {
		return
	}
	require.NoError(x.t, err)
	_, err = x.bucket.Undo(x.t.Context(), key, newest.Revision)
	x.checkRefusal("Undo", key, newest.Revision-1, err)
	// A server cannot restore a value that has less time left than the LimitMarkerTTL.
	isUnsupported := x.bucket.Config().LimitMarkerTTL > time.Second && errors.Is(err, errors.ErrUnsupported)
	if isUnsupported || isRejection(err) || !x.isAnswer("Undo", err) {
		return
	}
	x.check("Undo", key, newest.Revision-1, current(x.t, x.bucket, key))
}
