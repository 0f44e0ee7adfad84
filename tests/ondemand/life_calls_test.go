package ondemand_test

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/internal/outer/inside"
)

// A call does the same in each database, and returns its result as text.
type call struct {
	name   string
	key    string // one that it may change
	traits traits
	do     func(*handle) string
}

type traits int

const (
	plain     traits = 0
	readsPast traits = 1 << iota // it can return ErrHistoryTrimmed
	undoes                       // it writes only if the past is known
	manySteps                    // it can fail halfway
	replaces                     // it deletes the bucket, and creates another
)

func (c call) is(oneOf traits) bool { return c.traits&oneOf != 0 }

// A choice is a kind of call, with its share of the choices.
type choice struct {
	weight int
	name   string
	traits traits
	do     func(*handle) string
}

// choose returns one of the choices. The key and the arguments go into its name.
func (l *life) choose(choices []choice, key string, args ...any) call {
	var weighted []choice
	for _, c := range choices {
		weighted = append(weighted, slices.Repeat([]choice{c}, c.weight)...)
	}
	c := pick(l, weighted...)
	return call{fmt.Sprint(c.name, " ", key, " ", args), key, c.traits, c.do}
}

// pickOption returns one of the options with its name, or none.
func pickOption[T any](l *life, options map[string]T) (name string, chosen []T) {
	name = pick(l, append(slices.Sorted(maps.Keys(options)), "")...)
	if name == "" {
		return "", nil
	}
	return name, []T{options[name]}
}

// lifeKey makes keys that are prefixes of each other, and neighbours of the bounds of patterns.
func lifeKey(i int) string {
	const groups, period = 41, 25
	switch i % period {
	case 0:
		return fmt.Sprint("p", i/period)
	case 1:
		return fmt.Sprintf("p%d/%d", i%groups, i)
	case 2:
		return lifeKey(i+1) + ".x"
	}
	return fmt.Sprintf("p%d.k%d", i%groups, i)
}

func firstToken(key string) string { return strings.Split(key, ".")[0] }

// key returns a recent key half of the time. Some of the others are missing.
func (l *life) key() string {
	const remembered = 15
	if len(l.recent) > 0 && l.oneIn(2) {
		return pick(l, l.recent...)
	}
	key := lifeKey(l.IntN(l.keys + l.keys/10))
	l.recent = append(l.recent[max(0, len(l.recent)-remembered):], key)
	return key
}

func (l *life) pattern() string {
	if l.oneIn(25) {
		return pick(l, ">", "*", "*.*.x")
	}
	key := l.key()
	return pick(l, firstToken(key)+".>", firstToken(key)+".*", key, key+".>")
}

// revision mostly returns a revision that the key retains.
func (l *life) revision(key string) uint64 {
	if history, err := l.memory.History(l.t.Context(), key); err == nil && !l.oneIn(4) {
		return pick(l, history[len(history)-1], pick(l, history...)).Revision
	}
	return 1 + l.Uint64N(l.status().Newest+1)
}

// revisionWithin returns a revision that is at most some distance before the newest.
func (l *life) revisionWithin(distance uint64) uint64 {
	newest := l.status().Newest
	return newest - l.Uint64N(min(newest, distance)+1)
}

func (l *life) value() []byte {
	text, size := fmt.Sprint(l.Uint32()), l.IntN(l.maxValueSize)
	return []byte(strings.Repeat(text, 1+size/len(text))[:size])
}

// nextCall returns call i of the writer.
func (r *run) nextCall(i int) call {
	switch percent := r.IntN(100); {
	case r.status().Newest == 0 && !r.startsEmpty:
		return r.load(r.keys, true)
	case r.reconfigures && i == 0:
		return r.configure(pick(r.life, "history", "limits", "limits"))
	case percent < 52:
		return r.write()
	case percent < 56 && !r.isLong:
		return r.load(pick(r.life, 1, 3, 3, 10, 40), false)
	case percent < 88 || r.isLong || r.calm && !r.oneIn(5):
		return r.read()
	case percent < 93:
		return r.readOfPast()
	}
	return r.largeCall()
}

// question returns a call for a reader.
func (l *life) question() call {
	if l.oneIn(12) {
		return l.readOfPast()
	}
	return l.read()
}

func (l *life) op(key string) (name string, op kv.Op) {
	value, revision, option := l.value(), l.revision(key), ""
	var put []kv.PutOption
	var del []kv.DeleteOption
	switch percent := l.IntN(100); {
	case percent < 10:
		option, put = "Headers", append(put, kv.Headers(map[string][]string{"A": {key}}))
	case percent < 15:
		option, put, del = "KeepTTL or LastRevision", append(put, kv.KeepTTL()), append(del, kv.LastRevision(revision))
	case percent < 18 && l.timed:
		ttl := pick(l, 5*time.Millisecond, time.Second, 30*time.Second) + callInterval/2 // no call meets the deadline
		option, put, del = ttl.String(), append(put, kv.KeyTTL(ttl)), append(del, kv.KeyTTL(ttl))
	}
	kind := pick(l, "Put", "Put", "Put", "Create", "Update", "Delete", "Delete", "Purge", "Revert")
	return fmt.Sprint(kind, " ", key, " ", revision, " ", option), map[string]kv.Op{
		"Put": kv.PutOp(key, value, put...), "Create": kv.CreateOp(key, value, put...), "Update": kv.UpdateOp(key, value, revision, put...),
		"Delete": kv.DeleteOp(key, del...), "Purge": kv.PurgeOp(key, del...), "Revert": kv.RevertOp(key, revision, put...),
	}[kind]
}

func (l *life) write() call {
	ctx, key := l.t.Context(), l.key()
	revision := l.revision(key)
	name, op := l.op(key)
	names, ops := []string{name}, []kv.Op{op}
	for range pick(l, 1, 2, 4) {
		name, op := l.op(l.key())
		names, ops = append(names, name), append(ops, op)
	}
	return l.choose([]choice{
		{42, "Write " + name, plain, func(h *handle) string { return show(h.Write(ctx, op)) }},
		{6, fmt.Sprint("Apply ", names), plain, func(h *handle) string { return show(h.Apply(ctx, ops...)) }},
		{3, "Edit", plain, func(h *handle) string {
			return show(h.Edit(ctx, key, func(old kv.Entry) ([]byte, error) { return []byte(show(old)), nil }))
		}},
		{1, "Write the Revert of a change", undoes, func(h *handle) string { // it can have a deadline, but no TTL
			changes, err := h.ChangesSince(ctx, key, revision)
			if err != nil || len(changes) == 0 {
				return show(err)
			}
			return show(h.Write(ctx, changes[0].Revert()))
		}},
	}, key, revision)
}

func (l *life) get(key string) call {
	return call{name: "Get " + key, do: func(h *handle) string { return show(h.Get(l.t.Context(), key)) }}
}

func (l *life) history(key string) call {
	return call{name: "History " + key, do: func(h *handle) string { return show(h.History(l.t.Context(), key)) }}
}

func (l *life) sizes() call {
	return call{name: "Status", do: func(h *handle) string {
		s, err := h.Status(l.t.Context())
		return show(s.Keys, s.Markers, s.Values, s.Bytes, s.Oldest, s.Newest, err)
	}}
}

// read returns a read of a key or a range.
func (l *life) read() call {
	ctx, key, pattern := l.t.Context(), l.key(), l.pattern()
	revision := l.revision(key)
	prefix, near := key[:max(2, len(key)-l.IntN(3))], key[:len(key)-1]+pick(l, "5", "9", "z")
	bounds := pick(l, kv.Prefix(prefix), kv.Between(min(key, near), max(key, near)+"0"))
	listing, list := pickOption(l, map[string]kv.ListOption{
		"Reverse": kv.Reverse(), "Limit": kv.Limit(pick(l, 3, 1000)), "After": kv.After(key), "MetaOnly": kv.MetaOnly(),
	})
	watching, watch := pickOption(l, map[string]kv.WatchOption{"IncludeHistory": kv.IncludeHistory(), "IgnoreDeletes": kv.IgnoreDeletes()})
	patterns := []string{pattern, key}[:1+l.IntN(2)]
	return l.choose([]choice{
		{2, "Get", plain, l.get(key).do},
		{2, "History", plain, l.history(key).do},
		{1, "GetRevision", plain, func(h *handle) string { return show(h.GetRevision(ctx, key, revision)) }},
		{1, "Newest", plain, func(h *handle) string { return show(h.Newest(ctx, key)) }},
		{1, "Entries " + listing, plain, func(h *handle) string { return show(h.Entries(ctx, pattern, list...)) }},
		{1, "Keys with " + prefix + " or up to " + near, plain, func(h *handle) string { return show(h.Keys(ctx, ">", bounds)) }},
		{1, "ChangesSince", readsPast, func(h *handle) string { return show(h.ChangesSince(ctx, key, revision)) }},
		{1, "WatchFiltered " + watching, plain, func(h *handle) string {
			w, err := h.WatchFiltered(ctx, patterns, watch...)
			if err != nil {
				return show(err)
			}
			defer w.Stop()
			return l.drain(w)
		}},
	}, key, revision, patterns)
}

func (l *life) readOfPast() call {
	ctx, key, pattern, at := l.t.Context(), l.key(), l.pattern(), l.revisionWithin(pick[uint64](l, 3, 30, 1<<40))
	ago := time.Duration(l.IntN(pick(l, 10, 300))) * time.Millisecond
	moment := time.Now().Add(-ago)
	return l.choose([]choice{
		{2, "GetAt", readsPast, func(h *handle) string { return show(h.GetAt(ctx, key, at)) }},
		{1, "EntriesAt", readsPast, func(h *handle) string { return show(h.EntriesAt(ctx, pattern, at)) }},
		{1, "ChangesSince of the pattern", readsPast, func(h *handle) string { return show(h.ChangesSince(ctx, pattern, at)) }},
		{1, "EntriesAt of RevisionAt", readsPast, func(h *handle) string {
			at, err := h.RevisionAt(ctx, moment)
			return show(err, h.EntriesAt(ctx, pattern, at))
		}},
	}, key, pattern, at, ago)
}

// largeCall returns a call that needs all keys.
func (l *life) largeCall() call {
	switch percent := l.IntN(100); {
	case percent < 24:
		return l.configure(pick(l, "history", "history", "history", "compression", "limits", "limits", "limits", "none"))
	case percent < 34:
		return l.load(pick(l, 101, l.keys/2, l.keys), false) // a commit looks up at most 100 keys
	case percent < 39:
		return pick(l, l.reimport(l.export(l.memory)), l.recreate())
	}
	ctx, key, other, pattern := l.t.Context(), l.key(), l.key(), l.pattern()
	revision, at, age := l.revision(key), l.revisionWithin(20), pick(l, 0, 50*time.Millisecond, time.Hour)
	name, op := l.op(key)
	return l.choose([]choice{
		{1, "Status", manySteps, l.sizes().do},
		{1, "Compact", manySteps, func(h *handle) string { return show(h.Compact(ctx)) }},
		{1, "PurgeDeletes", manySteps, func(h *handle) string { return show(h.PurgeDeletes(ctx, age)) }},
		{4, "Erase", manySteps, func(h *handle) string { return show(h.Erase(ctx, key, revision)) }},
		{1, "Erase the pattern", manySteps, func(h *handle) string { return show(h.Erase(ctx, pattern, revision)) }},
		{1, "Shred", manySteps, func(h *handle) string { return show(h.Shred(ctx, key)) }},
		{3, "Purge and rewrite", manySteps, func(h *handle) string {
			return show(show(h.Purge(ctx, key)), inside.KV.CompactKeys(ctx, h.Bucket, key, ""))
		}},
		{1, "Undo", manySteps | undoes, func(h *handle) string { return show(h.Undo(ctx, key, revision)) }},
		{1, "RevertAll", manySteps | undoes, func(h *handle) string { return show(h.RevertAll(ctx, pattern, at)) }},
		{1, "Transact with " + other, manySteps, func(h *handle) string {
			return show(h.Transact(ctx, func(tx *kv.Tx) error { return errors.Join(tx.Put(other, []byte(show(tx.Get(key)))), tx.Delete(key)) }))
		}},
		{1, "Submit " + name, manySteps, func(h *handle) string {
			done := make(chan string, 1)
			h.Submit(ctx, op, func(revision uint64, err error) { done <- show(revision, err) })
			return <-done
		}},
		{1, "Put, Erase and Compact", manySteps, func(h *handle) string { // then only the manifest has the newest revision
			revision, err := h.Put(ctx, "last", nil)
			return show(revision, err, show(h.Erase(ctx, "last", revision)), h.Compact(ctx))
		}},
	}, key, revision, pattern, at, age)
}

func (l *life) replace(name string, create func(*kv.DB) (*kv.Bucket, error)) call {
	return call{name: "DeleteBucket and " + name, traits: replaces, do: func(h *handle) string {
		require.NoError(l.t, h.db.DeleteBucket(l.t.Context(), lifeBucket))
		b, err := create(h.db)
		require.NoError(l.t, err)
		h.Bucket = b
		return ""
	}}
}

func (l *life) reimport(export string) call {
	return l.replace("Import", func(db *kv.DB) (*kv.Bucket, error) { return db.Import(l.t.Context(), strings.NewReader(export)) })
}

func (l *life) recreate() call {
	cfg := l.memory.Config()
	return l.replace("CreateBucket", func(db *kv.DB) (*kv.Bucket, error) { return db.CreateBucket(l.t.Context(), cfg) })
}

// configure returns an UpdateBucket. It also lifts the limits that make each run load the bucket.
func (l *life) configure(change string) call {
	cfg := l.memory.Config()
	cfg.TTL, cfg.MaxBytes, cfg.Evict = 0, 0, false
	switch {
	case change == "history":
		cfg.History = pick[uint8](l, 1, 2, 3, 8)
	case change == "compression":
		cfg.Compression = !cfg.Compression
	case change == "limits" && l.limited && (!l.timed || l.oneIn(2)):
		percent := int64(pick(l, 70, 80, 90, 100, 110))
		cfg.MaxBytes, cfg.Evict = 2000+l.status().Bytes*percent/100, !l.oneIn(4)
	case change == "limits" && l.timed && l.oneIn(3):
		cfg.TTL = 90 * time.Minute
	case change == "limits" && l.timed:
		cfg.DeleteMarkerTTL, cfg.LimitMarkerTTL = pick(l, 0, 20*time.Millisecond, time.Second), pick(l, 0, 0, 2*time.Second)
	}
	return call{fmt.Sprintf("UpdateBucket %+v", cfg), l.key(), manySteps, func(h *handle) string {
		_, err := h.db.UpdateBucket(l.t.Context(), cfg)
		return show(err)
	}}
}

// load returns a Load of n pairs. In memory, it also checks the values that Load must leave.
func (l *life) load(n int, inOrder bool) call {
	mode, opts := pickOption(l, map[string]kv.LoadOption{"KeepExisting": kv.KeepExisting(), "OnlyChanges": kv.OnlyChanges()})
	ctx, first := l.t.Context(), l.IntN(l.keys)
	keys, values, want := make([]string, n), make([][]byte, n), map[string][]byte{}
	for i := range n {
		key, value := lifeKey((first+i)%l.keys), l.value()
		if !inOrder && l.oneIn(4) {
			key = l.key()
		}
		if old, err := l.memory.Get(ctx, key); err == nil {
			want[key] = old.Value
			value = pick(l, value, value, old.Value)
		}
		if _, exists := want[key]; !exists || mode != "KeepExisting" {
			want[key] = value
		}
		keys[i], values[i] = key, value
	}
	pairs := func(yield func(string, []byte) bool) {
		var reused []byte
		for i, key := range keys {
			reused = append(reused[:0], values[i]...)
			if !yield(key, reused) {
				return
			}
		}
	}
	return call{fmt.Sprint("Load ", n, " keys from ", keys[0], " ", mode), keys[0], manySteps, func(h *handle) string {
		written, err := h.Load(ctx, pairs, opts...)
		if h == l.memory && err == nil {
			l.requireLoaded(want)
		}
		return show(written, err)
	}}
}

// requireLoaded checks the values after a Load, unless some of them may have been evicted.
func (l *life) requireLoaded(want map[string][]byte) {
	const perRevision = 40 // bytes, at most
	cfg, size := l.memory.Config(), 0
	for key, value := range want {
		size += len(key) + len(value) + perRevision
	}
	if cfg.MaxBytes > 0 && (cfg.History > 1 || int64(size) > cfg.MaxBytes) {
		return
	}
	for key, value := range want {
		e, err := l.memory.Get(l.t.Context(), key)
		require.NoError(l.t, err, "after Load")
		l.requireSame(key+" after Load", string(e.Value), string(value))
	}
}
