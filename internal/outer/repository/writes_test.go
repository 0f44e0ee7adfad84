package repository

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/internal/disk/format"
	"github.com/revkv/kv/store"
	"github.com/revkv/kv/store/filestore/vfs/crashfs"
)

func anyKey(string) bool { return true }

// checkWrites compares the listing of each bucket with the model. Every revision of every point is
// listed by then, none twice, and the point of a row has it as the state of its key unless the row
// says otherwise.
func (h *history) checkWrites(points []entry) error {
	buckets := map[string]bool{}
	for _, p := range points {
		for name := range h.states[p.time().Unix()] {
			buckets[name] = true
		}
	}
	for name := range buckets {
		if err := h.checkWritesOf(name, points); err != nil {
			return fmt.Errorf("the writes of bucket %s: %w", name, err)
		}
	}
	return nil
}

func (h *history) checkWritesOf(bucket string, points []entry) error {
	type revision struct {
		number     uint64
		key, value string
	}
	saved := map[revision]time.Time{}
	seen := map[string]bool{}
	coverage, err := listWrites(h.ctx, h.target, repoDir, nil, Query{Bucket: bucket, Wants: anyKey}, func(w *Write) error {
		_, value := w.Split()
		r := revision{w.Revision, strings.Clone(w.Key), string(value)}
		if _, isKnown := saved[r]; !isKnown {
			saved[r] = w.Saved
		}
		identity := fmt.Sprint(r, w.Created)
		if seen[identity] && !h.wasRewound {
			return fmt.Errorf("%v is listed twice", r)
		}
		seen[identity] = true
		kept := h.states[w.Saved.Unix()][bucket].keys[w.Key]
		isState := len(kept) > 0 && kept[len(kept)-1].revision == w.Revision
		if isState == w.Superseded && w.Deadline == 0 && !hasDeadline(kept) && (len(kept) > 0 || w.Superseded) {
			return fmt.Errorf("%v: superseded is %v, but the point has %v", r, w.Superseded, kept)
		}
		h.counts["listed writes"]++
		return nil
	})
	if err != nil {
		return err
	}
	if slices.Contains(kindsOf(coverage.Breaks), Rewound) && !h.wasRewound {
		return errors.New("it passes for restored")
	}
	if len(coverage.Damage) > 0 {
		return errors.Join(coverage.Damage...)
	}
	for _, p := range points {
		b := h.states[p.time().Unix()].clone().expire()[bucket]
		if b == nil {
			continue
		}
		for key, kept := range b.keys {
			for _, e := range kept {
				if at, ok := saved[revision{e.revision, key, e.value}]; !ok || at.After(p.time()) {
					return fmt.Errorf("revision %d of the point of %v is not listed up to that point", e.revision, p.time())
				}
			}
		}
	}
	return nil
}

func hasDeadline(kept []modelEntry) bool { return len(kept) > 0 && kept[len(kept)-1].expires != 0 }

// writes lists a key of the bucket shop. A superseded value has a star.
func (f *fixture) writes(key string) (values []string, c *Coverage) {
	q := Query{Bucket: "shop", Wants: func(k string) bool { return k == key }}
	c, err := listWrites(f.Context(), f.target, repoDir, nil, q, func(w *Write) error {
		value := string(w.Value)
		if w.Superseded {
			value += "*"
		} else if w.Operation == store.Put {
			require.Equal(f, value, f.value(w.Saved, "shop", key))
		}
		values = append(values, value)
		return nil
	})
	require.NoError(f, err)
	return values, c
}

func kindsOf(breaks []Break) (kinds []BreakKind) {
	for _, b := range breaks {
		kinds = append(kinds, b.Kind)
	}
	return kinds
}

func TestWritesSpanPointsAndChains(t *testing.T) {
	inBothPlaces(t, func(f *fixture) {
		f.put("other", "tea", "0")
		f.put("shop", "milk", "0")
		first := f.saveChain("1")
		f.put("shop", "tea", "2")
		f.put("shop", "tea", "3")
		f.save()
		last := f.saveChain("4", "5")
		values, c := f.writes("tea")
		require.Equal(f, []string{"1", "2*", "3", "4", "5"}, values)
		require.Equal(f, &Coverage{First: first, Last: last, Buckets: []string{"other", "shop"}}, c)
	})
}

func TestCompactedWritesAreCounted(t *testing.T) {
	inProcess(t, func(f *fixture) {
		f.saveChain("1")
		for _, value := range []string{"2", "3", "4"} {
			f.put("shop", "tea", value)
		}
		shop, err := f.db.Bucket(f.Context(), "shop")
		require.NoError(f, err)
		require.NoError(f, shop.Compact(f.Context()))
		f.save()
		values, c := f.writes("tea")
		require.Equal(f, []string{"1", "4"}, values)
		require.EqualValues(f, 2, c.Unsaved)
	})
}

func TestWritesOfARecreatedBucket(t *testing.T) {
	inProcess(t, func(f *fixture) {
		f.saveChain("1", "2")
		require.NoError(f, f.db.DeleteBucket(f.Context(), "shop"))
		f.save()
		f.put("shop", "tea", "3")
		f.save()
		values, c := f.writes("tea")
		require.Equal(f, []string{"1", "2", "3"}, values)
		require.Equal(f, []BreakKind{Vanished, Recreated}, kindsOf(c.Breaks))
	})
}

func TestWritesAfterARestoreRepeatRevisions(t *testing.T) {
	inProcess(t, func(f *fixture) {
		first := f.saveChain("1")
		f.saveChain("2", "3")
		disk, _, err := restoreTo(f.Context(), f.target, first)
		require.NoError(f, err)
		f.boot(disk)
		time.Sleep(time.Second)
		f.saveChain("4", "5")
		values, c := f.writes("tea")
		require.Equal(f, []string{"1", "2", "3", "1*", "4", "5"}, values)
		require.Equal(f, []BreakKind{Rewound}, kindsOf(c.Breaks))
	})
}

// Both histories have the same revisions, and the one that is saved later has the earlier times.
func TestWritesOfAnOlderHistoryAreListed(t *testing.T) {
	inProcess(t, func(f *fixture) {
		elsewhere := f.target
		times := []time.Time{f.saveChain("1"), f.saveChain("a")}
		for i, at := range times {
			disk, _, err := restoreTo(f.Context(), elsewhere, at)
			require.NoError(f, err)
			if i == 0 {
				f.useTarget(crashfs.New())
			}
			f.boot(disk)
			if i == 0 {
				f.put("shop", "tea", "b")
			}
			f.save()
		}
		values, c := f.writes("tea")
		require.Subset(f, values, []string{"b", "a"})
		require.Equal(f, "a", values[len(values)-1])
		require.Equal(f, []BreakKind{Rewound}, kindsOf(c.Breaks))
	})
}

// The other history has compacted the last listed revision, and its times fit the listed ones.
func TestUnlistedOldRevisionShowsAnotherHistory(t *testing.T) {
	inProcess(t, func(f *fixture) {
		original, elsewhere := f.disk, f.target
		other, _, err := restoreTo(f.Context(), elsewhere, f.saveChain("1"))
		require.NoError(f, err)
		f.useTarget(crashfs.New())
		write := func(disk *crashfs.FS, key string, values ...string) {
			f.boot(disk)
			for _, value := range values {
				time.Sleep(time.Second)
				f.put("shop", key, value)
			}
		}
		write(other, "tea", "2")
		write(original, "milk", "a", "b")
		f.save()
		write(other, "egg", "a", "b")
		shop, err := f.db.Bucket(f.Context(), "shop")
		require.NoError(f, err)
		require.NoError(f, shop.Compact(f.Context()))
		f.save()
		values, c := f.writes("tea")
		require.Equal(f, []string{"1", "2"}, values)
		require.Equal(f, []BreakKind{Rewound}, kindsOf(c.Breaks))
	})
}

func TestWritesHaveTheLongestTTL(t *testing.T) {
	for later, want := range map[time.Duration]time.Duration{time.Minute: time.Hour, 2 * time.Hour: 2 * time.Hour, kv.Forever: 0} {
		inProcess(t, func(f *fixture) {
			_, err := f.db.CreateBucket(f.Context(), kv.Config{Bucket: "shop"})
			require.NoError(f, err)
			f.save() // the TTL before a write does not count
			shop, err := f.db.UpdateBucket(f.Context(), kv.Config{Bucket: "shop", TTL: time.Hour})
			require.NoError(f, err)
			_, err = shop.PutString(f.Context(), "tea", "1")
			require.NoError(f, err)
			f.save()
			_, err = f.db.UpdateBucket(f.Context(), kv.Config{Bucket: "shop", TTL: later})
			require.NoError(f, err)
			f.save()
			require.NoError(f, f.db.DeleteBucket(f.Context(), "shop"))
			f.save()
			_, err = f.db.CreateBucket(f.Context(), kv.Config{Bucket: "shop"}) // nor does that of another bucket
			require.NoError(f, err)
			f.save()
			var ttls []time.Duration
			_, err = listWrites(f.Context(), f.target, repoDir, nil, Query{Bucket: "shop", Wants: anyKey}, func(w *Write) error {
				ttls = append(ttls, w.TTL)
				return nil
			})
			require.NoError(f, err)
			require.Equal(f, []time.Duration{want}, ttls)
		})
	}
}

func TestWritesOfBothBranchesOfAFork(t *testing.T) {
	inProcess(t, func(f *fixture) {
		f.put("shop", "padding", strings.Repeat("x", 3000)) // so that small points continue the chain
		shared := f.saveChain("0", "1")
		lagging, merged := crashfs.New(), f.target
		f.upload(lagging)
		f.put("shop", "tea", "2")
		f.save()
		disk, _, err := restoreTo(f.Context(), lagging, shared)
		require.NoError(f, err)
		f.useTarget(lagging)
		f.boot(disk)
		f.put("shop", "milk", "0")
		f.put("shop", "milk", "1")
		shop, err := f.db.Bucket(f.Context(), "shop")
		require.NoError(f, err)
		require.NoError(f, shop.Compact(f.Context())) // it repeats a record of a shared point
		f.put("shop", "tea", "3")
		f.save()
		f.upload(merged)
		f.target = merged
		values, c := f.writes("tea")
		require.Equal(f, []string{"0", "1", "2", "3"}, values)
		require.Len(f, f.chains(), 1)
		require.Empty(f, c.Damage)
		require.Empty(f, c.Breaks)
		f.target = lagging
	})
}

func TestCorruptPointEndsOnlyTheWritesOfItsChain(t *testing.T) {
	inProcess(t, func(f *fixture) {
		f.saveChain("first", "second")
		f.saveChain("third")
		for _, name := range filesOf(f.target, f.chains()[0].dir) {
			edit(f, f.target, name, flipIn("second"))
		}
		values, c := f.writes("tea")
		require.Equal(f, []string{"first", "second*", "third"}, values, "the next full copy repeats the record")
		require.Len(f, c.Damage, 1)
		require.ErrorIs(f, c.Damage[0], store.ErrCorrupt)
	})
}

func TestWritesOfAHiddenBucketWaitForItsPoint(t *testing.T) {
	inProcess(t, func(f *fixture) {
		r, err := f.db.NewReplica(f.Context(), kv.Config{Bucket: "shop"}, nil)
		require.NoError(f, err)
		record := store.Record{Revision: 7, Operation: store.Put, Key: "tea", Value: []byte("1"), Created: time.Now().UnixNano()}
		require.NoError(f, r.Apply(&kv.ReplicaPart{Records: []store.Replayed{{Record: record}}}))
		f.save()
		values, _ := f.writes("tea")
		require.Empty(f, values)
		require.NoError(f, errors.Join(r.Publish(), r.Close()))
		published := f.save()
		values, c := f.writes("tea")
		require.Equal(f, []string{"1"}, values)
		require.Equal(f, published.Time, c.First)
	})
}

func TestANewBucketInheritsNoWritesOfAnAbortedImport(t *testing.T) {
	inProcess(t, func(f *fixture) {
		f.put("other", "tea", "0")
		r, err := f.db.NewReplica(f.Context(), kv.Config{Bucket: "shop"}, nil)
		require.NoError(f, err)
		record := store.Record{Revision: 1, Operation: store.Put, Key: "tea", Value: []byte("aborted"), Created: time.Now().UnixNano()}
		require.NoError(f, r.Apply(&kv.ReplicaPart{Records: []store.Replayed{{Record: record}}}))
		f.save()
		require.NoError(f, r.Close())
		f.put("shop", "tea", "1")
		f.save()
		values, _ := f.writes("tea")
		require.Equal(f, []string{"1"}, values)
	})
}

// In a fork, a point with a greater number can have an earlier time.
func TestTTLPeriodKeepsItsLatestTime(t *testing.T) {
	manifest := &format.Manifest{Config: []byte(`{"bucket":"shop","created":1}`)}
	h := &ttlHistory{bucket: "shop"}
	for _, nanos := range []int64{30, 10} {
		h.add(&pointFile{trailer: &trailer{nanos: nanos, changes: []change{{manifest: manifest}}}})
	}
	ttl, err := h.longestFrom(t.Context(), 20, bucketEntry{Created: 1, TTL: time.Second})
	require.NoError(t, err)
	require.Zero(t, ttl)
	require.Len(t, h.periods, 1, "repeated manifests need no memory")
}

func TestDamageIsReportedOnce(t *testing.T) {
	var c Coverage
	for _, offset := range []int64{1, 2, 1} {
		c.addDamage(corrupt("point", offset, "expected a frame"))
	}
	require.Len(t, c.Damage, 2)
}

func TestWritesSinceAMomentSkipEarlierChains(t *testing.T) {
	inProcess(t, func(f *fixture) {
		save := func(value string) time.Time {
			f.put("shop", "tea", value)
			return f.save().Time
		}
		var times []time.Time
		for _, values := range [][2]string{{"1", "2"}, {"3", "4"}, {"5", "6"}} {
			time.Sleep(f.opts.Keep / 4)
			f.w.intact = false // the next point begins a chain
			times = append(times, save(values[0]), save(values[1]))
		}
		require.Len(f, f.chains(), 3)
		for _, c := range []struct {
			query   Query
			skipped int
		}{
			{Query{}, 0},
			{Query{Since: times[2]}, 0}, // the first chain has the value that "3" replaces
			{Query{Since: times[3]}, 1},
			{Query{Since: times[5].Add(time.Hour)}, 2},
			{Query{After: 2}, 0},
			{Query{After: 3}, 1},
			{Query{After: 5}, 2},
		} {
			revisions, coverage := f.revisionsSince(c.query)
			require.Equal(f, c.skipped, coverage.Skipped, c.query)
			require.Subset(f, revisions, []uint64{1, 2, 3, 4, 5, 6}[2*c.skipped:], c.query)
			require.Equal(f, times[2*c.skipped], coverage.First, c.query)
		}
	})
}

func TestWritesAfterARevisionIncludeAnEarlierHistory(t *testing.T) {
	for name, replace := range map[string]func(f *fixture, first time.Time){
		"recreated": func(f *fixture, _ time.Time) { require.NoError(f, f.db.DeleteBucket(f.Context(), "shop")) },
		"restored": func(f *fixture, first time.Time) {
			disk, _, err := restoreTo(f.Context(), f.target, first)
			require.NoError(f, err)
			f.boot(disk)
		},
	} {
		t.Run(name, func(t *testing.T) {
			inProcess(t, func(f *fixture) {
				first := f.saveChain("1")
				for range 3 {
					f.put("shop", "tea", "old")
					f.save()
				}
				replace(f, first)
				f.w.intact = false
				f.put("shop", "tea", "new")
				f.save()
				revisions, _ := f.revisionsSince(Query{After: 3})
				require.Contains(f, revisions, uint64(4))
			})
		})
	}
}

// revisionsSince lists all keys of the bucket shop.
func (f *fixture) revisionsSince(q Query) (revisions []uint64, c *Coverage) {
	q.Bucket = "shop"
	q.Wants = anyKey
	c, err := listWrites(f.Context(), f.target, repoDir, nil, q, func(w *Write) error {
		revisions = append(revisions, w.Revision)
		return nil
	})
	require.NoError(f, err)
	return revisions, c
}

// writes lists the bucket shop, by default with all keys, as in "tea@1* tea@2": keys with
// revisions, and a star for a superseded write.
func (s *repoSketch) writes(q Query) (string, *Coverage) {
	q.Bucket = "shop"
	if q.Wants == nil {
		q.Wants = anyKey
	}
	var rows []string
	c, err := listWrites(s.Context(), s.disk, repoDir, nil, q, func(w *Write) error {
		row := fmt.Sprintf("%s@%d", w.Key, w.Revision)
		if w.Superseded {
			row += "*"
		}
		rows = append(rows, row)
		return nil
	})
	require.NoError(s, err)
	return strings.Join(rows, " "), c
}

func noKey(string) bool { return false }

func TestWritesAreThoseOfTheVisibleBucket(t *testing.T) {
	hidden := bucketEntry{Bucket: "shop", Importing: true}
	recreated := bucketEntry{Bucket: "shop", Created: 2}
	for name, c := range map[string]struct {
		points []content
		want   string
		breaks []Break
	}{
		"deleted": {
			[]content{withShop(putOf(1, "a")), withDeleted("shop"), withBucket("other", bucketEntry{Bucket: "other"})},
			"a@1", []Break{{unix(2), Vanished}},
		},
		"saved again at the end of its import": {
			[]content{withBucket("shop", hidden, putOf(1, "a"), putOf(2, "b")), withShop(putOf(1, "a"), putOf(3, "b"))},
			"a@1 b@2* b@3", nil,
		},
		"replaced before the old bucket is deleted": {
			// The point is repeated, because the order of the buckets in a map is random.
			append([]content{withShop(putOf(1, "a"))}, slices.Repeat([]content{withBucket(replacementOfShop, recreated, putOf(1, "b"))}, 100)...),
			"a@1 b@1", []Break{{unix(2), Recreated}},
		},
	} {
		t.Run(name, func(t *testing.T) {
			s := newSketch(t)
			s.full(1, c.points[0])
			for i, p := range c.points[1:] {
				s.next(int64(i+2), p)
			}
			rows, coverage := s.writes(Query{})
			require.Equal(t, c.want, rows)
			require.Equal(t, c.breaks, coverage.Breaks)
			require.Empty(t, coverage.Damage)
		})
	}
}

func TestWritesOfAHiddenBucketOutlastItsCompaction(t *testing.T) {
	inProcess(t, func(f *fixture) {
		f.put("other", "large", strings.Repeat("x", 100_000)) // so that the chain continues
		replica, err := f.db.NewReplica(f.Context(), kv.Config{Bucket: "shop"}, nil)
		require.NoError(f, err)
		apply := func(revision uint64, value string) {
			record := putOf(revision, "tea")
			record.Value = []byte(value)
			require.NoError(f, replica.Apply(&kv.ReplicaPart{Records: []store.Replayed{{Record: record}}}))
		}
		apply(1, "green")
		f.save()
		require.NoError(f, replica.Publish())
		apply(2, "black")
		require.NoError(f, replica.Bucket().Compact(f.Context()))
		f.save()
		values, _ := f.writes("tea")
		require.Equal(f, []string{"green*", "black"}, values)
	})
}

func TestAWriteThatItsPointHasTrimmedIsSuperseded(t *testing.T) {
	s := newSketch(t)
	s.full(1, withShop(putOf(1, "a"), putOf(2, "b"), putOf(3, "c")), withTombstones(3), withTombstones(1))
	rows, _ := s.writes(Query{})
	require.Equal(t, "a@1* b@2 c@3*", rows)
}

func TestEachBranchContinuesTheWritesOfThePreviousChain(t *testing.T) {
	s := newSketch(t)
	s.full(1, withShop(putOf(1, "a")))
	s.full(2, withBucket("other", bucketEntry{Bucket: "other"}))
	s.fork().next(3, withShop(putOf(1, "a"), putOf(2, "b")))
	s.next(4, withShop(putOf(1, "a"), putOf(2, "c")))
	opened := s.count(crashfs.Open, func() {
		rows, c := s.writes(Query{})
		require.Equal(t, "a@1 b@2 c@2", rows)
		require.Equal(t, []BreakKind{Vanished}, kindsOf(c.Breaks))
	})
	require.Equal(t, 2+2+1+2*2, opened, "the full copies, the marks of the newest point, the first chain, and two branches")
}

func TestEachRepositoryListsItsOwnWrites(t *testing.T) {
	s := newSketch(t)
	s.full(1, withShop(putOf(1, "a")))
	s.another().full(2, withShop(putOf(1, "b")))
	rows, c := s.writes(Query{})
	require.Equal(t, "a@1 b@1", rows)
	require.Empty(t, c.Breaks)
}

func TestTheWritesOfAPieceShareOneRead(t *testing.T) {
	s := newSketch(t)
	s.full(1, withShop(largePut(1, "a"), putOf(2, "b"), putOf(3, "c")))
	none := s.count(crashfs.ReadAt, func() { s.writes(Query{Wants: noKey}) })
	all := s.count(crashfs.ReadAt, func() { s.writes(Query{}) })
	require.Equal(t, none, all)
}
