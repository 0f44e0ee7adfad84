package pastmodel

import (
	"errors"
	"reflect"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/internal/outer/inside"
)

// noValue is the state of a key that does not exist or is deleted. Scripts write no empty value.
const noValue = ""

// An event is a write, or the eviction of a key after that revision of the bucket.
type event struct {
	revision uint64
	value    string
	evicted  bool

	created  time.Time
	ownTTL   time.Duration
	deadline time.Time // zero if there is none
	earliest time.Time // of the deadlines that it has had. A longer TTL saves only retained values.
}

func hasPassed(deadline time.Time) bool { return !deadline.IsZero() && !time.Now().Before(deadline) }

// applyTTL sets the deadline for a TTL of the bucket, unless the event has expired.
func (e *event) applyTTL(bucketTTL time.Duration) {
	if hasPassed(e.deadline) {
		return
	}
	ttl := e.ownTTL
	if ttl == 0 || (bucketTTL > 0 && bucketTTL < ttl) {
		ttl = bucketTTL
	}
	if ttl == 0 {
		e.deadline = time.Time{}
		return
	}
	e.deadline = e.created.Add(ttl)
	if e.earliest.IsZero() || e.deadline.Before(e.earliest) {
		e.earliest = e.deadline
	}
}

// A record has the events of each key, oldest first. Unlike a bucket, it forgets nothing. It needs
// no limit markers, because one follows only a value that has expired.
type record struct {
	events map[string][]event
	last   uint64 // the revision of the last write
}

// states returns the true answers to what a key held at a revision. There is one, unless the value
// of that time has since expired: then the key has no value. After an eviction, it has none or the
// evicted one.
func (r *record) states(key string, revision uint64) []string {
	var states []string
	for _, e := range slices.Backward(r.events[key]) {
		if e.revision > revision {
			continue
		}
		if !e.evicted && (e.value == noValue || !hasPassed(e.earliest)) {
			return append(states, e.value)
		}
		if !e.evicted && !hasPassed(e.deadline) {
			states = append(states, e.value)
		}
		states = append(states, noValue)
		if !e.evicted {
			return states
		}
	}
	return append(states, noValue)
}

// lastWrite returns the revision of the last write of a key up to a revision, or 0.
func (r *record) lastWrite(key string, revision uint64) uint64 {
	for _, e := range slices.Backward(r.events[key]) {
		if e.revision <= revision && !e.evicted {
			return e.revision
		}
	}
	return 0
}

// play runs a script on a bucket of db, and returns its record.
func play(t *testing.T, db *kv.DB, b *kv.Bucket, s script, place Place) *record {
	r := &record{events: map[string][]event{}}
	for _, step := range s.steps {
		err := r.run(t, db, b, step)
		if !isRejection(err) {
			require.NoError(t, err, "%v in %v", step, s)
		}
		if evicts(b.Config()) {
			time.Sleep(place.EvictionLag)
			r.noteEvictions(t, b)
		}
	}
	return r
}

func evicts(config kv.Config) bool { return config.Evict && config.MaxBytes > 0 }

func isRejection(err error) bool {
	return errors.Is(err, kv.ErrKeyExists) || errors.Is(err, kv.ErrBucketFull) ||
		errors.Is(err, kv.ErrValueTooLarge)
}

// run carries out a step, and records its effect.
func (r *record) run(t *testing.T, db *kv.DB, b *kv.Bucket, s step) error {
	switch s.action {
	case wait:
		time.Sleep(s.duration)
		return nil
	case purgeDeletes:
		return b.PurgeDeletes(t.Context(), s.duration)
	case erase:
		return r.erase(t, b, s.key, r.last-min(s.spared, r.last))
	case update:
		return r.update(t, db, b.Config(), s)
	}
	revision, err := s.write(t, b)
	if err != nil {
		return err
	}
	e := event{revision: revision, value: s.value, created: time.Now(), ownTTL: s.duration}
	e.applyTTL(b.Config().TTL)
	r.events[s.key] = append(r.events[s.key], e)
	r.last = revision
	return nil
}

// erase erases a key up to a revision. If that is all of it, the key counts as never written.
// Otherwise its earlier states are still true, but unknown.
func (r *record) erase(t *testing.T, b *kv.Bucket, key string, last uint64) error {
	if _, err := b.Erase(t.Context(), key, last); err != nil {
		return err
	}
	if r.lastWrite(key, r.last) <= last {
		delete(r.events, key)
	}
	return nil
}

func (r *record) update(t *testing.T, db *kv.DB, config kv.Config, s step) error {
	reflect.ValueOf(&config).Elem().FieldByName(s.field).Set(reflect.ValueOf(s.setting))
	_, err := db.UpdateBucket(t.Context(), inside.Replacement(config))
	keepsLimitMarkers := s.field == "LimitMarkerTTL" && config.LimitMarkerTTL == 0 && errors.Is(err, kv.ErrInvalidConfig)
	if errors.Is(err, errors.ErrUnsupported) || keepsLimitMarkers { // a server cannot change every setting
		return nil
	}
	if err != nil {
		return err
	}
	for _, events := range r.events {
		for i := range events {
			events[i].applyTTL(config.TTL)
		}
	}
	return nil
}

// write returns the revision that the step has written.
func (s step) write(t *testing.T, b *kv.Bucket) (uint64, error) {
	var putOptions []kv.PutOption
	var deleteOptions []kv.DeleteOption
	if s.duration > 0 {
		putOptions = append(putOptions, kv.KeyTTL(s.duration))
		deleteOptions = append(deleteOptions, kv.KeyTTL(s.duration))
	}
	switch s.action {
	case put:
		return b.Put(t.Context(), s.key, []byte(s.value), putOptions...)
	case create:
		return b.Create(t.Context(), s.key, []byte(s.value), putOptions...)
	case remove:
		return b.Delete(t.Context(), s.key, deleteOptions...)
	}
	return b.Purge(t.Context(), s.key, deleteOptions...)
}

// noteEvictions asks the bucket which keys it has evicted, because that depends on how the place
// counts bytes.
func (r *record) noteEvictions(t *testing.T, b *kv.Bucket) {
	for key := range r.events {
		if slices.Contains(r.states(key, r.last), noValue) {
			continue
		}
		if current(t, b, key) == noValue {
			r.events[key] = append(r.events[key], event{revision: r.last, evicted: true})
		}
	}
}

// current returns the present state of a key.
func current(t *testing.T, b *kv.Bucket, key string) string {
	e, err := b.Get(t.Context(), key)
	if !errors.Is(err, kv.ErrKeyNotFound) {
		require.NoError(t, err)
	}
	return string(e.Value)
}
