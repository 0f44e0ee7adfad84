package repository

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/internal/disk"
	"github.com/revkv/kv/internal/outer/onserver"
	"github.com/revkv/kv/store/filestore/vfs/crashfs"
)

// A serverFixture is a fixture whose buckets stand for the replicas of a server.
type serverFixture struct {
	*fixture
	behind []string
	delay  time.Duration // of CatchUp
	mixed  string        // a bucket whose replica may follow another stream
}

// withServer runs a test with a complete point of the buckets a and b.
func withServer(t *testing.T, test func(f *serverFixture, good time.Time)) {
	synctest.Test(t, func(t *testing.T) {
		f := &serverFixture{fixture: newFixture(t, false)}
		f.opts.CatchUp = func(context.Context) (map[string]error, error) {
			time.Sleep(f.delay)
			behind := map[string]error{}
			for _, name := range f.behind {
				behind[name] = context.DeadlineExceeded
			}
			return behind, nil
		}
		f.opts.SameStream = func(bucket string) bool { return bucket != f.mixed }
		f.restartWriter()
		f.put("a", "k", "good")
		f.put("b", "k", "good")
		test(f, f.save().Time)
	})
}

func (f *serverFixture) remove(bucket string) {
	require.NoError(f, f.db.DeleteBucket(f.Context(), bucket))
}

func (f *serverFixture) recreate(bucket string) {
	time.Sleep(time.Second)
	f.remove(bucket)
	f.put(bucket, "k", "new")
}

// saveBehind saves a point at which some buckets are behind.
func (f *serverFixture) saveBehind(buckets ...string) Saved {
	f.behind = buckets
	saved, err := f.trySave()
	require.NotZero(f, saved.Time, "%v", err)
	require.Equal(f, len(buckets) > 0, errors.Is(err, ErrPartial), "%v", err)
	require.NotErrorIs(f, err, context.DeadlineExceeded)
	return saved
}

func TestReplicaThatIsBehindIsStaleAndKeepsItsWrites(t *testing.T) {
	withServer(t, func(f *serverFixture, good time.Time) {
		f.put("a", "k", "received")
		f.put("b", "k", "current")
		f.put("c", "k", "partly downloaded")
		f.saveBehind("a", "c")
		f.outlive("b")
		stale := f.report().Stale
		require.Len(f, stale, 2)
		assert.True(f, stale[0].Time.Equal(good))
		assert.Zero(f, stale[1].Time)
		assert.Equal(f, "received", f.value(time.Time{}, "a", "k"))
		assert.Equal(f, "current", f.value(time.Time{}, "b", "k"))
		f.saveBehind()
		assert.Empty(f, f.report().Stale)
	})
}

func TestReplicaThatIsBehindDisplacesNoOtherState(t *testing.T) {
	withServer(t, func(f *serverFixture, _ time.Time) {
		f.recreate("a")
		f.saveBehind("a")
		f.outlive("b")
		assert.Equal(f, "good", f.value(time.Time{}, "a", "k"))
	})
}

func TestStalePointOmitsWritesThatCanBeOfAnotherStream(t *testing.T) {
	withServer(t, func(f *serverFixture, _ time.Time) {
		f.put("a", "k", "foreign")
		f.mixed = "a"
		f.saveBehind("a")
		assert.Equal(f, "good", f.value(time.Time{}, "a", "k"))
		f.saveBehind()
		assert.Equal(f, "foreign", f.value(time.Time{}, "a", "k"))
	})
}

func TestPointsOutliveAServerThatLosesItsBucketsOneByOne(t *testing.T) {
	for name, steps := range map[string][]func(*serverFixture) Saved{
		"deleted": {
			func(f *serverFixture) Saved { f.remove("a"); return f.saveBehind("b") },
			func(f *serverFixture) Saved { f.remove("b"); return f.saveBehind() },
		},
		"recreated": {
			func(f *serverFixture) Saved { f.recreate("a"); return f.saveBehind("b") },
			func(f *serverFixture) Saved { f.recreate("b"); return f.saveBehind() },
		},
		"after another bucket was created": {
			func(f *serverFixture) Saved {
				time.Sleep(time.Second)
				f.put("c", "k", "new")
				return f.saveBehind("a", "b")
			},
			func(f *serverFixture) Saved { f.recreate("a"); return f.saveBehind("b") },
			func(f *serverFixture) Saved { f.recreate("b"); return f.saveBehind() },
		},
	} {
		for restart, suffix := range map[bool]string{false: "", true: ", with restarts"} {
			t.Run(name+suffix, func(t *testing.T) {
				withServer(t, func(f *serverFixture, good time.Time) {
					warnings := 0
					for _, step := range steps {
						if restart {
							f.restartWriter()
						}
						if errors.Is(step(f).Warning, ErrReplaced) {
							warnings++
						}
					}
					f.outlive("a")
					assert.Equal(f, 1, warnings)
					assert.Equal(f, "good", f.value(good, "a", "k"))
					assert.Equal(f, "good", f.value(good, "b", "k"))
				})
			})
		}
	}
}

func TestEachLostServerHasItsOwnSpan(t *testing.T) {
	withServer(t, func(f *serverFixture, good time.Time) {
		for range 2 {
			f.recreate("a")
			f.recreate("b")
			f.saveBehind()
		}
		spans := f.report().Spans
		require.Len(f, spans, 3)
		assert.True(f, spans[0].To.Equal(good))
		assert.Len(f, spans[1].Held, 1)
	})
}

func TestPointsOfOneLostBucketExpire(t *testing.T) {
	withServer(t, func(f *serverFixture, good time.Time) {
		f.recreate("a")
		require.NoError(f, f.saveBehind().Warning)
		assert.Equal(f, "good", f.value(good, "a", "k"))
		f.outlive("b")
		assert.Contains(f, f.value(good, "a", "k"), "no point that old")
	})
}

func TestPointsOutliveTheLossOfTheReplicas(t *testing.T) {
	withServer(t, func(f *serverFixture, good time.Time) {
		time.Sleep(time.Second)
		f.boot(crashfs.New())
		f.saveBehind("a", "b")
		assert.Equal(f, "good", f.value(time.Time{}, "b", "k"))
		f.put("a", "k", "new")
		require.ErrorIs(f, f.saveBehind("b").Warning, ErrReplaced)
		f.outlive("a")
		assert.Equal(f, "good", f.value(good, "b", "k"))
	})
}

func TestLongDownloadIsNoStall(t *testing.T) {
	withServer(t, func(f *serverFixture, _ time.Time) {
		f.delay = 10 * stallLimit
		f.saveBehind()
	})
}

// download replaces a bucket by the replica of a stream that keeps its identity, and has some revisions.
func (f *serverFixture) download(bucket, storage string, replicas int, revisions uint64) {
	metadata := map[string]string{onserver.LocalPrefix + "storage": storage, onserver.OriginalKey: fmt.Sprintf(`{"num_replicas":%d}`, replicas)}
	source, err := json.Marshal(onserver.Identity{Created: time.Unix(1, 0)})
	require.NoError(f, err)
	f.replicate(kv.Config{Bucket: bucket, Metadata: metadata}, source, revisions)
}

// replicate replaces a bucket by the replica of a source.
func (f *serverFixture) replicate(config kv.Config, source []byte, revisions uint64) {
	time.Sleep(time.Second)
	if err := f.db.DeleteBucket(f.Context(), config.Bucket); !errors.Is(err, kv.ErrBucketNotFound) {
		require.NoError(f, err)
	}
	r, err := f.db.NewReplica(f.Context(), config, source)
	require.NoError(f, err)
	require.NoError(f, r.Apply(&kv.ReplicaPart{Newest: revisions}))
	require.NoError(f, errors.Join(r.Publish(), r.Close()))
}

func TestOnlyTheMemoryOfOneServerMayReturnEmpty(t *testing.T) {
	for _, c := range []struct {
		storage  string
		replicas int
		isHeld   bool
	}{{"memory", 1, false}, {"memory", 3, true}, {"", 1, true}} {
		withServer(t, func(f *serverFixture, _ time.Time) {
			f.download("cache", c.storage, c.replicas, 5)
			f.saveBehind()
			f.download("cache", c.storage, c.replicas, 0)
			assert.Equal(f, c.isHeld, errors.Is(f.saveBehind().Warning, ErrReplaced), c)
		})
	}
}

func TestEmptyBucketInMemoryProvesNoSurvival(t *testing.T) {
	withServer(t, func(f *serverFixture, _ time.Time) {
		f.download("empty", "memory", 1, 0)
		f.download("cache", "memory", 1, 5)
		f.saveBehind()
		f.remove("a")
		f.remove("b")
		require.NoError(f, f.saveBehind().Warning)
		f.download("cache", "memory", 1, 0)
		assert.ErrorIs(f, f.saveBehind().Warning, ErrReplaced)
	})
}

func TestOnlyFewerRevisionsOfTheSameStreamAreALoss(t *testing.T) {
	identity := func(created time.Time) []byte {
		source, err := json.Marshal(onserver.Identity{Created: created})
		require.NoError(t, err)
		return source
	}
	stream := identity(time.Unix(1, 0))
	for name, c := range map[string]struct {
		before, after []byte
		revisions     uint64 // it had 1
		isHeld        bool
	}{
		"fewer":                  {stream, stream, 0, true},
		"as many":                {stream, stream, 1, false},
		"more":                   {stream, stream, 2, false},
		"another stream":         {stream, identity(time.Unix(2, 0)), 0, false},
		"no replica before":      {nil, stream, 0, false},
		"an unreadable identity": {[]byte("?"), identity(time.Time{}), 0, false},
	} {
		withServer(t, func(f *serverFixture, _ time.Time) {
			if c.before != nil {
				f.replicate(kv.Config{Bucket: "a"}, c.before, 1)
				f.saveBehind()
			}
			f.replicate(kv.Config{Bucket: "a"}, c.after, c.revisions)
			assert.Equal(f, c.isHeld, errors.Is(f.saveBehind().Warning, ErrReplaced), name)
		})
	}
}

func TestReplicaThatIsBehindAndWentBackIsNotSaved(t *testing.T) {
	withServer(t, func(f *serverFixture, _ time.Time) {
		older := f.disk.Strict()
		f.put("a", "k", "latest")
		f.saveBehind()
		f.boot(older)
		f.saveBehind("a")
		assert.Equal(f, "latest", f.value(newest, "a", "k"))
	})
}

func TestFullCopyReadsTheReplicasThatAreBehind(t *testing.T) {
	withServer(t, func(f *serverFixture, _ time.Time) {
		f.put("a", "k", "received")
		f.w.intact = false
		f.saveBehind("a")
		assert.Equal(f, "received", f.value(newest, "a", "k"))

		f.removeChain(f.chains()[1])
		f.saveBehind("a")
		assert.Equal(f, "received", f.value(newest, "a", "k"), "without new writes, and without the previous chain")
	})
}

func TestFirstPointOfAReplacedServerOmitsStaleBuckets(t *testing.T) {
	withServer(t, func(f *serverFixture, _ time.Time) {
		f.recreate("a")
		require.ErrorIs(f, f.saveBehind("b").Warning, ErrReplaced)
		assert.Equal(f, "new", f.value(newest, "a", "k"))
		assert.Contains(f, f.value(newest, "b", "k"), "not found")
	})
}

func TestReplicaWithAnUnreadableEntryKeepsItsNameAndProvesNoSurvival(t *testing.T) {
	withServer(t, func(f *serverFixture, _ time.Time) {
		f.alterBucket("b", func(b *disk.BucketFiles) { b.Manifest.Config = []byte("?") })
		f.saveBehind()
		require.NoError(f, f.saveBehind("a").Warning, "the same entry is the same bucket")
		f.behind = []string{"b"}
		_, err := f.trySave()
		assert.ErrorContains(f, err, "bucket b has its state of")
		f.remove("a")
		assert.ErrorIs(f, f.saveBehind().Warning, ErrReplaced)
	})
}
