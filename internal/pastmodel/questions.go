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

var (
	patterns = append([]string{">", "config.*", "job.>"}, keys...)

	errDryRun = errors.New("dry run")
)

// matching returns the keys that match one of patterns.
func matching(pattern string) []string {
	prefix := strings.TrimRight(pattern, "*>")
	return slices.DeleteFunc(slices.Clone(keys), func(key string) bool {
		return !strings.HasPrefix(key, prefix)
	})
}

// An exam compares the answers of a bucket with its record.
type exam struct {
	t      *testing.T
	bucket *kv.Bucket
	record *record

	asked, answered map[string]int // by call
	wrong           string         // the first wrong answer
}

func (x *exam) askAll(place Place) {
	for revision := range x.record.last + 1 {
		for _, key := range keys {
			e, err := x.bucket.GetAt(x.t.Context(), key, revision)
			x.checkEntry("GetAt", key, revision, e, err)
		}
		for _, pattern := range patterns {
			x.askEntriesAt(pattern, revision)
			x.askChangesSince(pattern, revision)
		}
	}
	if place.ReadOnly {
		return
	}
	x.dryRun(x.askTxGetAt)
	for _, key := range keys {
		x.dryRun(func(tx *kv.Tx) { x.askTxUndo(tx, key) })
	}
	// These come last, because they write revisions that the record does not have.
	for _, key := range keys {
		x.askUndo(key)
		if evicts(x.bucket.Config()) {
			time.Sleep(place.EvictionLag)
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

func (x *exam) checkEntry(call, key string, revision uint64, e kv.Entry, err error) {
	if errors.Is(err, kv.ErrKeyNotFound) && !errors.Is(err, kv.ErrHistoryTrimmed) {
		err = nil
	}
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
	for _, key := range matching(pattern) {
		if state, found := listed[key]; found || isComplete {
			x.check("EntriesAt "+pattern, key, revision, state)
		}
	}
}

func (x *exam) askChangesSince(pattern string, revision uint64) {
	changes, err := x.bucket.ChangesSince(x.t.Context(), pattern, revision)
	x.isAnswer("ChangesSince", err)
	// A refusal that names all its keys still vouches for the others.
	trimmed, isRefused := errors.AsType[*kv.TrimmedError](err)
	for _, key := range matching(pattern) {
		i := slices.IndexFunc(changes, func(c kv.Change) bool { return c.Now.Key == key })
		switch {
		case i >= 0:
			x.check("ChangesSince "+pattern, key, revision, string(changes[i].Before.Value))
		case !isRefused || (!trimmed.Gone && !slices.Contains(trimmed.Keys, key)):
			x.check("ChangesSince "+pattern, key, revision, current(x.t, x.bucket, key))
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
	for revision := range x.record.last + 1 {
		for _, key := range keys {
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
	// A server cannot restore a value that has less time left than the LimitMarkerTTL.
	isUnsupported := x.bucket.Config().LimitMarkerTTL > time.Second && errors.Is(err, errors.ErrUnsupported)
	if isUnsupported || isRejection(err) || !x.isAnswer("Undo", err) {
		return
	}
	x.check("Undo", key, newest.Revision-1, current(x.t, x.bucket, key))
}
