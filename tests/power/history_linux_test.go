package power

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/revkv/kv/internal/proof"
	"github.com/revkv/kv/kvtest"
)

// The places of a disk are the files and directories in its root that hold buckets. Besides these
// two, they are archives (*.tar), exports (*.jsonl), and restored or repaired directories (*.copy).
const (
	database   = "db"
	repository = "repo"
)

// buckets are the buckets of all workloads. Each has a model of its own, in which it is the default
// bucket, so that their operations can run concurrently.
var buckets = strings.Fields("a b c d e f g h i j k l m n o p q r s t u v w x")

// fewBuckets is the number of buckets that a workload uses unless it is crowded.
const fewBuckets = 3

// contents maps each bucket of a place to its summary. A bucket that does not exist has none.
type contents = map[string]string

// summary identifies the state of a bucket: its configuration, its kept revisions, and the newest
// revision that it has written.
func summary(p kvtest.Place, bucket string, newest uint64) string {
	status := p.Do(kvtest.Op{Do: "status", Bucket: bucket})
	dump := p.Do(kvtest.Op{Do: "dump", Bucket: bucket})
	return fmt.Sprintf("%s newest=%d dump=%.6x", status, newest, sha256.Sum256([]byte(dump)))
}

// A state is a bucket after an operation.
type state struct {
	begun   time.Time // from then on, the state can be on the disk
	cause   string
	model   *proof.Model
	summary string
}

// A promise says that from some time on, a place has at least certain states.
type promise struct {
	made   time.Time
	place  string
	states map[string]int // by bucket, an index into its states
	exists bool           // otherwise the place may be missing
}

// A history tells which states a power cut may leave. It is safe for concurrent use.
type history struct {
	mu       sync.Mutex
	states   map[string][]state // by bucket
	returned map[string]int     // by bucket, the newest state whose operation has returned
	promises []promise
}

func newHistory() *history {
	h := &history{states: map[string][]state{}, returned: map[string]int{}}
	for _, bucket := range buckets {
		h.begin(bucket, "nothing", proof.NewModel(time.Now()))
	}
	return h
}

// begin adds the state that an operation is about to cause, and reports whether it is a change.
func (h *history) begin(bucket, cause string, model *proof.Model) (changed bool) {
	s := state{begun: time.Now(), cause: cause, model: model.Clone()}
	if newest, exists := model.Newest(kvtest.DefaultBucket); exists {
		s.summary = summary(model, kvtest.DefaultBucket, newest)
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	earlier := h.states[bucket]
	h.states[bucket] = append(earlier, s)
	return len(earlier) == 0 || earlier[len(earlier)-1].summary != s.summary
}

// model returns a copy of the newest state of a bucket.
func (h *history) model(bucket string) *proof.Model {
	h.mu.Lock()
	defer h.mu.Unlock()
	states := h.states[bucket]
	return states[len(states)-1].model.Clone()
}

// acknowledge records that the operations on a bucket have returned, and whether they are durable.
func (h *history) acknowledge(bucket string, durable bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.returned[bucket] = len(h.states[bucket]) - 1
	if durable {
		h.promises = append(h.promises, promise{time.Now(), database, map[string]int{bucket: h.returned[bucket]}, true})
	}
}

// acknowledged returns the newest state of each bucket whose operation has returned.
func (h *history) acknowledged() map[string]int {
	h.mu.Lock()
	defer h.mu.Unlock()
	return maps.Clone(h.returned)
}

func (h *history) promise(place string, states map[string]int, exists bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.promises = append(h.promises, promise{time.Now(), place, states, exists})
}

// save calls f. If that succeeds, a place must have all operations that returned before the call.
func (h *history) save(place string, f func() error) error {
	states := h.acknowledged()
	if err := f(); err != nil {
		return err
	}
	h.promise(place, states, true)
	return nil
}

func (h *history) promisedBetween(from, to time.Time) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return slices.ContainsFunc(h.promises, func(p promise) bool { return p.made.After(from) && p.made.Before(to) })
}

// until returns the history as it was at a power cut.
func (h *history) until(cut time.Time) *history {
	h.mu.Lock()
	defer h.mu.Unlock()
	past := &history{states: map[string][]state{}, returned: map[string]int{}}
	for bucket, states := range h.states {
		past.states[bucket] = slices.DeleteFunc(slices.Clone(states), func(s state) bool { return s.begun.After(cut) })
	}
	past.promises = slices.DeleteFunc(slices.Clone(h.promises), func(p promise) bool { return !p.made.Before(cut) })
	return past
}

// errLost means that a place is intact, but older than promised.
var errLost = errors.New("lost an acknowledged write")

// check returns an error unless the places of a disk keep all promises.
func (h *history) check(places map[string]contents) error {
	for _, p := range h.promises {
		if _, ok := places[p.place]; p.exists && !ok {
			return fmt.Errorf("%s is missing or incomplete", p.place)
		}
	}
	var lost error
	for place, found := range places {
		for _, bucket := range buckets {
			_, err := h.find(place, bucket, found[bucket])
			if errors.Is(err, errLost) {
				lost = err // the control expects it, so it must not hide another error
			} else if err != nil {
				return err
			}
		}
	}
	return lost
}

// find returns the newest state with a summary, or an error if a place must not have that state.
func (h *history) find(place, bucket, summary string) (state, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	states := h.states[bucket]
	least := 0
	for _, p := range h.promises {
		if p.place == place {
			least = max(least, p.states[bucket])
		}
	}
	for i, s := range slices.Backward(states) {
		if s.summary != summary {
			continue
		}
		if i < least {
			return state{}, fmt.Errorf("%s %w: bucket %s is in state %d instead of %d, and lacks %q",
				place, errLost, bucket, i, least, states[i+1].cause)
		}
		return s, nil
	}
	return state{}, fmt.Errorf("%s: bucket %s was never in the state %q; it was promised %q",
		place, bucket, summary, states[least].summary)
}
