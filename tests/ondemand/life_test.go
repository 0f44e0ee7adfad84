package ondemand_test

// The files life*_test.go prove that LoadOnDemand changes no result. In a life, a tool opens one
// directory again and again, makes a few calls, and closes it, is killed, or loses power. At times
// a program without the option takes its turn, a key table is damaged, and time passes.
//
//   - Each call has exactly the result that it has in the twin: a copy of the directory that was
//     opened without the option.
//   - It has the same result in memory, except that either may reject a read of the past.
//   - Snapshots and Live readers that load on demand agree with memory too.
//   - If a read of a file fails or a segment is corrupt, a result is right or an error.
//   - The files stay bounded, no intact key table is rejected, and a Get does not load the bucket.

import (
	"flag"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/internal/testkit/apitest"
	"github.com/revkv/kv/internal/testkit/testsize"
	"github.com/revkv/kv/store/filestore/vfs/crashfs"
)

const (
	enoughLives = 4  // to have every event
	tracedLines = 20 // that a failure prints
	lifeBucket  = "B"
)

var (
	firstSeed = flag.Uint64("seed", 0, "the seed of the first life of TestShortRunsLikeMemory")
	lives     = flag.Uint64("lives", testsize.Scale[uint64](1, enoughLives, 12), "how many lives TestShortRunsLikeMemory has")
)

func TestShortRunsLikeMemory(t *testing.T) {
	seen := map[string]int{}
	for seed := *firstSeed; seed < *firstSeed+*lives; seed++ {
		synctest.Test(t, func(t *testing.T) {
			l := newLife(t, seed, seen)
			for number := range testsize.Pick(24, 60) {
				l.run(number)
			}
			l.checkEnd()
		})
	}
	t.Log(seen)
	if *lives < enoughLives {
		return
	}
	for _, event := range []string{
		"run without a load", "call before a load", "read before a load", "read of the past", "kill", "power cut",
		"interrupted call", "damaged table", "rejected table", "failed read", "reported failed read", "corrupt segment",
	} {
		assert.Positive(t, seen[event], "the lives have had no %s", event)
	}
}

// A profile is the kind of a life.
type profile struct {
	keys, segmentSize, maxValueSize int

	calm        bool // few calls need all keys
	timed       bool // keys and markers can expire
	limited     bool // the bucket can get MaxBytes
	startsEmpty bool // otherwise the first call writes all keys
}

// A life is the history of one directory.
type life struct {
	*rand.Rand
	profile
	t        *testing.T
	plans    *rand.Rand // separate, so that a seed has the same plans whatever a crash leaves
	dir      directory
	memory   *handle
	follower *handle  // a Live reader that outlasts runs, or nil
	position string   // of an earlier run
	recent   []string // keys
	oldTable []byte   // the last damaged key table, before the damage
	trace    []string
	seen     map[string]int // counts the events of all lives
	log      tableLog
}

// newLife derives the kind of a life from remainders of its seed, so that a few consecutive seeds
// have most kinds.
func newLife(t *testing.T, seed uint64, seen map[string]int) *life {
	l := &life{Rand: rand.New(rand.NewPCG(seed, 16)), t: t, seen: seen}
	l.plans = l.fork()
	l.profile = profile{
		keys: pick(l, 150, 400, 1300), segmentSize: pick(l, 16<<10, 64<<10, 256<<10), maxValueSize: pick(l, 20, 100, 400),
		calm: seed%2 == 0, timed: seed%3 == 0, limited: seed%5 == 0, startsEmpty: seed%7 == 1,
	}
	if isLarge := seed%23 == 8; isLarge {
		l.keys, l.segmentSize = 20_000, 32<<20
	}
	l.dir = directory{crashfs.New(), "db"}
	if isReal := seed%8 == 2 || seed%8 == 7; isReal {
		l.dir = directory{path: t.TempDir()}
	}
	cfg := kv.Config{History: pick[uint8](l, 1, 1, 2, 3, 8), Compression: l.oneIn(3)}
	if l.timed && l.oneIn(2) {
		cfg.History, cfg.DeleteMarkerTTL = 4, 3*time.Millisecond
	}
	t.Cleanup(func() { l.explainFailure(seed) })

	db := kv.New()
	t.Cleanup(func() { assert.NoError(t, db.Close()) })
	l.memory = &handle{apitest.NewBucket(t, db, cfg), db}
	first := l.openDB(kv.Open, l.dir)
	apitest.NewBucket(t, first, cfg)
	require.NoError(t, first.Close())
	return l
}

func (l *life) explainFailure(seed uint64) {
	if !l.t.Failed() {
		return
	}
	l.t.Logf("seed %d, %+v, ended with:\n%s", seed, l.profile, strings.Join(l.trace[max(0, len(l.trace)-tracedLines):], "\n"))
	l.t.Logf("repeat it, with -count if it depends on the scheduler:\n%sgo test ./tests/ondemand -run %s -seed %d -lives 1",
		testsize.Pick("", "REVKV_FULL_TESTS=1 "), l.t.Name(), seed)
}

func (l *life) oneIn(n int) bool { return l.IntN(n) == 0 }

func pick[T any](l *life, of ...T) T { return of[l.IntN(len(of))] }

// fork returns a separate generator, so that draws from one do not shift the sequence of the other.
func (l *life) fork() *rand.Rand { return rand.New(rand.NewPCG(l.Uint64(), 0)) }

// pass lets time pass, and waits for the work that was due.
func pass(d time.Duration) {
	synctest.Sleep(d)
}

func (l *life) note(format string, args ...any) {
	l.trace = append(l.trace, fmt.Sprintf(format, args...))
}

func (l *life) count(event string, happened bool) {
	if happened {
		l.seen[event]++
	}
}

// status returns the status of the bucket in memory.
func (l *life) status() kv.Status {
	status, err := l.memory.Status(l.t.Context())
	require.NoError(l.t, err)
	return status
}

// A handle is a bucket with its database.
type handle struct {
	*kv.Bucket
	db *kv.DB
}

func (h *handle) isPartial() bool { return !h.db.Metrics().Buckets[lifeBucket].Loaded }

type opener func(string, ...kv.OpenOption) (*kv.DB, error)

func (l *life) openDB(open opener, d directory, opts ...kv.OpenOption) *kv.DB {
	logger := slog.New(slog.NewTextHandler(&l.log, nil))
	db, err := open(d.path, append(opts, kv.Logger(logger), kv.FileSystem(d.fs()), kv.SegmentSize(int64(l.segmentSize)))...)
	require.NoError(l.t, err)
	l.t.Cleanup(func() { _ = db.Close() }) // it is still open after a failure
	return db
}

func (l *life) open(open opener, d directory, opts ...kv.OpenOption) *handle {
	db := l.openDB(open, d, opts...)
	b, err := db.Bucket(l.t.Context(), lifeBucket)
	require.NoError(l.t, err)
	return &handle{b, db}
}

// close closes the handles that are not nil.
func (l *life) close(handles ...*handle) {
	for _, h := range handles {
		if h != nil {
			require.NoError(l.t, h.db.Close())
		}
	}
}
