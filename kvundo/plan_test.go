package kvundo_test

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
	"unsafe"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/kvbackup"
	"github.com/revkv/kv/kvundo"
	"github.com/revkv/kv/store"
	"github.com/revkv/kv/typed"
)

var (
	job   = []kvundo.Writer{{Name: "Job", Value: "41"}}
	ofJob = kv.Headers(map[string][]string{"Job": {"41"}})
)

// A shop is a bucket in a directory, with a running backup.
type shop struct {
	*kv.Bucket
	t          *testing.T
	repository string
	backup     *kvbackup.Backup
}

func newShop(t *testing.T, name string, history uint8) *shop {
	db, err := kv.Open(t.TempDir(), kv.SyncNever())
	require.NoError(t, err)
	s := &shop{t: t, repository: filepath.Join(t.TempDir(), "backups")}
	s.Bucket, err = db.CreateBucket(t.Context(), kv.Config{Bucket: name, History: history})
	require.NoError(t, err)
	s.backup, err = kvbackup.Start(db, s.repository, kvbackup.Options{Keep: time.Hour})
	require.NoError(t, err)
	t.Cleanup(func() { assert.NoError(t, errors.Join(s.backup.Close(), db.Close())) })
	return s
}

func (s *shop) put(key string, price int, opts ...kv.PutOption) {
	_, err := s.PutString(s.t.Context(), key, fmt.Sprintf(`{"price":%d}`, price), opts...)
	require.NoError(s.t, err)
}

func (s *shop) save() {
	_, err := s.backup.Save(s.t.Context())
	require.NoError(s.t, err)
}

func (s *shop) value(key string) string {
	e, err := s.Get(s.t.Context(), key)
	require.NoError(s.t, err)
	return string(e.Value)
}

// spoiledShop has History 2, and two good revisions. The job has then written a once, and b twice. It
// must be in a bubble.
func spoiledShop(t *testing.T, name string) *shop {
	s := newShop(t, name, 2)
	time.Sleep(time.Minute)
	s.put("a", 9)
	s.put("b", 9)
	s.save()
	time.Sleep(time.Minute)
	for _, key := range []string{"a", "b", "b"} {
		s.put(key, 0, ofJob)
	}
	s.save()
	return s
}

func TestOptionsThatAreProbablyAMistakeAreRejected(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		tooEarly := kvundo.Time(time.Now().Add(-time.Second))
		s, twin, other := spoiledShop(t, "B"), spoiledShop(t, "B"), spoiledShop(t, "other")
		archive := filepath.Join(t.TempDir(), "a.tar")
		require.NoError(t, os.WriteFile(archive, nil, 0o600))
		since, now, price := kvundo.Revision(2), time.Now(), []string{"price"}
		for name, c := range map[string]struct {
			opts kvundo.Options
			want error
		}{
			"no beginning":            {kvundo.Options{By: job}, kv.ErrInvalidOption},
			"the zero time":           {kvundo.Options{Since: kvundo.Time(time.Time{})}, kv.ErrInvalidOption},
			"before the bucket":       {kvundo.Options{Since: tooEarly}, kv.ErrInvalidOption},
			"a merge before it":       {kvundo.Options{Since: tooEarly, Until: kvundo.Revision(5), Merge: true}, kv.ErrInvalidOption},
			"fields before it":        {kvundo.Options{Since: tooEarly, By: job, Fields: price}, kv.ErrInvalidOption},
			"reversed revisions":      {kvundo.Options{Since: since, Until: kvundo.Revision(1)}, kv.ErrInvalidOption},
			"reversed times":          {kvundo.Options{Since: kvundo.Time(now), Until: kvundo.Time(now.Add(-1))}, kv.ErrInvalidOption},
			"reversed and mixed":      {kvundo.Options{Since: kvundo.Time(now), Until: since}, kv.ErrInvalidOption},
			"a future beginning":      {kvundo.Options{Since: kvundo.Revision(6)}, kv.ErrFutureRevision},
			"a future end":            {kvundo.Options{Since: since, Until: kvundo.Revision(6)}, kv.ErrFutureRevision},
			"a bad pattern":           {kvundo.Options{Since: since, Pattern: "a..b"}, kv.ErrInvalidPattern},
			"a mistyped header":       {kvundo.Options{Since: since, By: []kvundo.Writer{job[0], {Name: "job", Value: "41"}}}, kv.ErrInvalidOption},
			"the same with fields":    {kvundo.Options{Since: since, By: []kvundo.Writer{{Name: "Job"}}, Fields: price}, kv.ErrInvalidOption},
			"a mistyped field":        {kvundo.Options{Since: since, Fields: []string{"price", "prize"}}, kv.ErrInvalidOption},
			"a field of other keys":   {kvundo.Options{Since: since, Fields: price, Pattern: "c"}, kv.ErrInvalidOption},
			"a bad path":              {kvundo.Options{Since: since, Fields: []string{"price."}}, kv.ErrInvalidOption},
			"an archive":              {kvundo.Options{Since: since, From: archive}, kv.ErrInvalidOption},
			"a missing repository":    {kvundo.Options{Since: since, From: archive + "x"}, fs.ErrNotExist},
			"another database":        {kvundo.Options{Since: since, By: job, From: twin.repository}, kvundo.ErrOtherHistory},
			"its fields":              {kvundo.Options{Since: since, Fields: price, From: twin.repository}, kvundo.ErrOtherHistory},
			"one without that bucket": {kvundo.Options{Since: since, By: job, From: other.repository}, kv.ErrBucketNotFound},
		} {
			_, err := kvundo.NewPlan(t.Context(), s.Bucket, c.opts)
			assert.ErrorIs(t, err, c.want, name)
		}

		var noContext context.Context
		_, err := kvundo.NewPlan(noContext, s.Bucket, kvundo.Options{Since: since})
		assert.ErrorIs(t, err, kv.ErrInvalidOption)
		_, err = kvundo.NewPlan(t.Context(), nil, kvundo.Options{Since: since})
		assert.ErrorIs(t, err, kv.ErrInvalidOption)

		plan, err := kvundo.NewPlan(t.Context(), s.Bucket, kvundo.Options{Since: tooEarly, By: job, From: s.repository})
		require.NoError(t, err, "with a writer, each key has an earlier state of its own")
		assert.Len(t, plan.Keys, 2)
	})
}

func TestFieldsDoNotComeFromAnotherBucketWithoutACommonWrite(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newShop(t, "B", 1)
		time.Sleep(time.Second)
		twin := newShop(t, "B", 1)
		twin.put("a", 5)
		twin.save()
		s.put("a", 9)
		s.save()
		s.put("a", 0)
		opts := kvundo.Options{Since: kvundo.Revision(1), Fields: []string{"price"}, From: twin.repository}
		_, err := kvundo.NewPlan(t.Context(), s.Bucket, opts)
		assert.ErrorIs(t, err, kvundo.ErrOtherHistory)

		opts.From = s.repository
		plan, err := kvundo.NewPlan(t.Context(), s.Bucket, opts)
		require.NoError(t, err)
		assert.Equal(t, `{"price":9}`, string(plan.Keys[0].Change.Before.Value))
	})
}

// A server is saved through a replica, whose source has the creation time of the stream.
func TestFieldsDoNotComeFromAnotherServerWithoutACommonWrite(t *testing.T) {
	for age, want := range map[time.Duration]error{0: nil, time.Hour: kvundo.ErrOtherHistory} {
		synctest.Test(t, func(t *testing.T) {
			ctx, created := t.Context(), time.Now()
			s := newShop(t, "B", 1)
			s.put("a", 9)
			time.Sleep(time.Second)

			db, err := kv.Open(t.TempDir(), kv.SyncNever())
			require.NoError(t, err)
			defer db.Close()
			source := fmt.Appendf(nil, `{"created":%q}`, created.Add(-age).Format(time.RFC3339Nano))
			replica, err := db.NewReplica(ctx, kv.Config{Bucket: "B"}, source)
			require.NoError(t, err)
			require.NoError(t, replica.Publish())
			record := store.Record{Revision: 1, Operation: store.Put, Key: "a", Created: created.UnixNano(), Value: []byte(`{"price":9}`)}
			require.NoError(t, replica.Apply(&kv.ReplicaPart{Records: []store.Replayed{{Record: record}}}))
			repository := filepath.Join(t.TempDir(), "backups")
			backup, err := kvbackup.Start(db, repository, kvbackup.Options{Keep: time.Hour})
			require.NoError(t, err)
			require.NoError(t, backup.Close())

			s.put("a", 9)
			since := kvundo.Time(time.Now())
			time.Sleep(time.Second)
			s.put("a", 0)
			plan, err := kvundo.NewPlan(ctx, s.Bucket, kvundo.Options{Since: since, Fields: []string{"price"}, From: repository})
			require.ErrorIs(t, err, want)
			if want == nil {
				assert.Equal(t, `{"price":9}`, string(plan.Keys[0].Change.Before.Value))
			}
		})
	}
}

func TestRangeFromATimeToARevisionThatIsTrimmed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newShop(t, "B", 1)
		s.put("a", 9)
		since := kvundo.Time(time.Now())
		time.Sleep(time.Second)
		for price := range 3 {
			s.put("a", price)
		}
		plan, err := kvundo.NewPlan(t.Context(), s.Bucket, kvundo.Options{Since: since, Until: kvundo.Revision(2)})
		require.NoError(t, err)
		assert.Equal(t, []kvundo.Verdict{{Key: "a", LeftAlone: kvundo.UnknownWrites}}, plan.Keys)
	})
}

func TestEditOfAWriteThatHasExpiredSinceIsNamed(t *testing.T) {
	for name, c := range map[string]struct {
		origin         []kv.PutOption
		fields         []string
		usesRepository bool
	}{
		"fields from the bucket":     {nil, []string{"price"}, false},
		"fields from the repository": {[]kv.PutOption{kv.KeyTTL(time.Minute)}, []string{"price"}, true},
		"values from the repository": {[]kv.PutOption{kv.KeyTTL(time.Minute)}, nil, true},
	} {
		synctest.Test(t, func(t *testing.T) {
			s := newShop(t, "B", 2)
			s.put("edited", 9, c.origin...)
			s.put("edited", 0, kv.KeyTTL(time.Minute))
			s.save()
			s.put("edited", 0)
			s.put("new", 0)
			s.save()
			time.Sleep(2 * time.Minute)
			opts := kvundo.Options{Since: kvundo.Revision(1), Until: kvundo.Revision(2), Fields: c.fields}
			if c.usesRepository {
				opts.From = s.repository
			}
			plan, err := kvundo.NewPlan(t.Context(), s.Bucket, opts)
			require.NoError(t, err)
			require.Len(t, plan.Keys, 1, name)
			assert.Equal(t, "edited", plan.Keys[0].Key)
			assert.NotEmpty(t, plan.Keys[0].LeftAlone)
		})
	}
}

func TestErrorOfAMistypedHeaderHasTheOthers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := spoiledShop(t, "B")
		s.put("c", 0, kv.Headers(map[string][]string{"Tag": {"x", "x", "y"}}))
		others := map[kvundo.Writer]int{job[0]: 3, {Name: "Tag", Value: "x"}: 1, {Name: "Tag", Value: "y"}: 1}
		typo := kvundo.Writer{Name: "Job", Value: "14"}
		for _, from := range []string{"", s.repository} { // a write that both have counts once
			_, err := kvundo.NewPlan(t.Context(), s.Bucket, kvundo.Options{Since: kvundo.Revision(2), By: []kvundo.Writer{typo}, From: from})
			assert.Equal(t, &kvundo.NoWriterError{Writer: typo, Others: others}, err)
			assert.EqualError(t, err, `kv: plan rollback: no write in the range has the header "Job: 14"`)
		}
	})
}

func TestErrorOfAFieldThatOnlyTrimmedValuesHaveSuggestsARepository(t *testing.T) {
	s := newShop(t, "B", 1)
	s.put("a", 9)
	s.save()
	_, err := s.PutString(t.Context(), "a", "{}")
	require.NoError(t, err)
	opts := kvundo.Options{Since: kvundo.Revision(1), Fields: []string{"price"}}
	_, err = kvundo.NewPlan(t.Context(), s.Bucket, opts)
	assert.ErrorIs(t, err, kv.ErrInvalidOption)
	assert.ErrorContains(t, err, "a backup can supply")

	opts.From = s.repository
	plan, err := kvundo.NewPlan(t.Context(), s.Bucket, opts)
	require.NoError(t, err)
	assert.Equal(t, `{"price":9}`, string(plan.Keys[0].Change.Before.Value))
}

func TestUnknownStateStopsARollbackUnlessItIsPartial(t *testing.T) {
	for _, fields := range [][]string{nil, {"price"}} {
		synctest.Test(t, func(t *testing.T) {
			s := spoiledShop(t, "B")
			undo := func(opts kvundo.Options) ([]kvundo.Verdict, error) {
				opts.Since = kvundo.Revision(2)
				opts.By = job
				opts.Fields = fields
				plan, err := kvundo.NewPlan(t.Context(), s.Bucket, opts)
				require.NoError(t, err)
				return plan.Apply(t.Context())
			}
			_, err := undo(kvundo.Options{})
			assert.ErrorIs(t, err, kv.ErrHistoryTrimmed)
			assert.Equal(t, `{"price":0}`, s.value("a"))

			_, err = undo(kvundo.Options{Pattern: "b"})
			assert.ErrorIs(t, err, kv.ErrHistoryTrimmed)

			verdicts, err := undo(kvundo.Options{Partial: true})
			require.NoError(t, err)
			assert.Equal(t, kvundo.Verdict{Key: "b", LeftAlone: kvundo.UnknownState}, verdicts[1])
			assert.Equal(t, `{"price":9}`, s.value("a"))

			_, err = undo(kvundo.Options{From: s.repository})
			require.NoError(t, err)
			assert.Equal(t, `{"price":9}`, s.value("b"))
		})
	}
}

func TestCallerSelectsVerdictsAndNamesTheAuthor(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := spoiledShop(t, "B")
		plan, err := kvundo.NewPlan(t.Context(), s.Bucket, kvundo.Options{Since: kvundo.Revision(2), By: job, From: s.repository})
		require.NoError(t, err)
		plan.Keys = plan.Keys[1:]
		author := map[string][]string{"Author": {"admin"}}
		_, err = plan.Apply(t.Context(), kv.Headers(author))
		require.NoError(t, err)
		assert.Equal(t, `{"price":0}`, s.value("a"))
		e, err := s.Get(t.Context(), "b")
		require.NoError(t, err)
		assert.Equal(t, author, e.Headers)

		_, err = (&kvundo.Plan{Keys: plan.Keys}).Apply(t.Context())
		assert.ErrorIs(t, err, kv.ErrInvalidOption, "a plan that was decoded from JSON has no bucket")
	})
}

func TestArgumentsArePrivate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := spoiledShop(t, "B")
		buffer := []byte("Job41")
		text := unsafe.String(&buffer[0], len(buffer))
		by := []kvundo.Writer{{Name: text[:3], Value: text[3:]}, {}}[:1]
		plan, err := kvundo.NewPlan(t.Context(), s.Bucket, kvundo.Options{Since: kvundo.Revision(2), By: by, Merge: true, Pattern: "a"})
		require.NoError(t, err)
		copy(buffer, "xxxxx")
		assert.Zero(t, by[:2][1], "the spare capacity")
		by[0] = kvundo.Writer{}
		s.put("a", 1, ofJob) // Apply must still recognize the job
		verdicts, err := plan.Apply(t.Context())
		require.NoError(t, err)
		assert.Equal(t, []kvundo.Verdict{{Key: "a", LeftAlone: kvundo.WrittenLater}}, verdicts)
	})
}

func TestCallsReturnTheErrorOfTheirContext(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := spoiledShop(t, "B")
		for _, opts := range []kvundo.Options{{By: job, Merge: true}, {By: job, Fields: []string{"price"}}} {
			opts.Since = kvundo.Revision(2)
			opts.From = s.repository
			// The context is cancelled at each call of the filter in turn.
			for calls := 1; ; calls++ {
				ctx, cancel := context.WithCancelCause(t.Context())
				left := calls
				opts.Filter = func(string) bool {
					if left--; left == 0 {
						cancel(errors.New("the error of another task"))
					}
					return true
				}
				plan, err := kvundo.NewPlan(ctx, s.Bucket, opts)
				cancel(nil)
				if err == nil {
					_, err = plan.Apply(ctx)
				}
				require.ErrorIs(t, err, context.Canceled)
				if left > 0 {
					break
				}
			}
		}
		assert.Equal(t, `{"price":0}`, s.value("a"))
	})
}

type book struct{ Price, Views int }

func TestRollbackBesideABusyServiceLosesNoEdit(t *testing.T) {
	const keys = 1200
	for name, opts := range map[string]kvundo.Options{
		"by its header": {By: job, Merge: true},
		"by its field":  {Until: kvundo.Revision(2 * keys), Fields: []string{"Price"}},
	} {
		t.Run(name, func(t *testing.T) {
			s := newShop(t, "B", 64)
			books := typed.New[book](s.Bucket)
			for _, write := range []struct {
				price int
				opts  []kv.PutOption
			}{{9, nil}, {0, []kv.PutOption{ofJob}}} {
				for i := range keys {
					_, err := books.Put(t.Context(), fmt.Sprint("k", i), book{Price: write.price}, write.opts...)
					require.NoError(t, err)
				}
			}
			s.save()
			var isDone atomic.Bool
			var service sync.WaitGroup
			views := map[string]int{}
			service.Go(func() {
				for i := 0; i < 20*keys && !isDone.Load(); i++ { // the history keeps all these edits
					key := fmt.Sprint("k", i*7%keys)
					_, err := books.Edit(t.Context(), key, func(old typed.Entry[book]) (book, error) {
						return book{old.Value.Price, old.Value.Views + 1}, nil
					})
					assert.NoError(t, err)
					views[key]++
				}
			})
			opts.Since = kvundo.Revision(keys)
			opts.From = s.repository
			plan, err := kvundo.NewPlan(t.Context(), s.Bucket, opts)
			var verdicts []kvundo.Verdict
			if err == nil {
				verdicts, err = plan.Apply(t.Context())
			}
			isDone.Store(true)
			service.Wait()
			require.NoError(t, err)
			require.Len(t, verdicts, keys)
			for _, v := range verdicts {
				want := book{Price: 9, Views: views[v.Key]}
				if v.LeftAlone == kvundo.WrittenLater { // the service has won a race
					want.Price = 0
				}
				got, err := books.Get(t.Context(), v.Key)
				require.NoError(t, err)
				require.Equal(t, want, got.Value, "%+v", v)
			}
		})
	}
}

func TestPlanRejectsRevisionZero(t *testing.T) {
	b, err := kv.New().CreateBucket(t.Context(), kv.Config{Bucket: "b", History: 5})
	require.NoError(t, err)
	_, err = b.PutString(t.Context(), "k", "v")
	require.NoError(t, err)
	_, err = kvundo.NewPlan(t.Context(), b, kvundo.Options{Since: kvundo.Revision(0)})
	require.ErrorIs(t, err, kv.ErrInvalidOption)
}
