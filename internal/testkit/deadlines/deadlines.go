// Package deadlines tests that calls stop waiting when their context is done.
//
// A [Table] has a row for each exported call that takes a context. [Table.Run] makes every call
// against every [Obstacle], such as an fsync that does not return, with a short deadline. The call
// must return while the obstacle lasts. It may succeed, or fail with the error of the context, but
// not with its cause. After a failure it must have changed nothing.
package deadlines

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/store/filestore/vfs/crashfs"
)

const (
	// Timeout is the deadline of each call.
	Timeout = 20 * time.Millisecond

	// A call counts as stuck after this time. In real time the limit allows for an overloaded
	// machine, which is safe because obstacles last until the test removes them.
	realLimit = 30 * time.Second
	fakeLimit = 2 * Timeout

	concurrentRows = 8
)

// Each bucket of an [Env] has History 5, and three revisions of Key with these JSON values:
//
//	1 put key 1    2 put key 2    3 put key 3
const (
	Key      = "key"
	Revision = 3 // the newest
)

// AttachmentName is the attachment that rows may change.
const AttachmentName = "row"

// An Env is the database in which a call meets an obstacle.
type Env struct {
	DB *kv.DB
	// Name is the bucket that the obstacle affects. Pass it to calls that look up a bucket, but do
	// not look it up while preparing a call: it may have to stay unloaded.
	Name string
	// Bucket is a loaded bucket. It is the one with Name, unless the obstacle is its first load.
	Bucket *kv.Bucket

	disk *crashfs.FS // nil in memory
}

// A Call makes one call with a context, and returns its error. It must leave cleanup that can
// block, such as stopping a watcher, to t.Cleanup.
type Call func(ctx context.Context) error

// A Row prepares a call. It runs before the obstacle is set up.
type Row func(t *testing.T, env *Env) Call

// A Table has a row for each call, by a name such as "Bucket.Put". A nil row is for a call that
// cannot meet an obstacle.
type Table map[string]Row

// Run runs every row against each of the obstacles, in a database of its own.
func (table Table) Run(t *testing.T, obstacles ...Obstacle) {
	for _, obstacle := range obstacles {
		t.Run(obstacle.Name, func(t *testing.T) {
			var rows sync.WaitGroup
			slots := make(chan struct{}, concurrentRows)
			for _, name := range slices.Sorted(maps.Keys(table)) {
				if table[name] == nil {
					continue
				}
				slots <- struct{}{}
				rows.Go(func() {
					defer func() { <-slots }()
					t.Run(name, func(t *testing.T) { obstacle.test(t, table[name]) })
				})
			}
			rows.Wait()
		})
	}
}

func (o Obstacle) test(t *testing.T, row Row) {
	if o.FakeTime {
		synctest.Test(t, func(t *testing.T) { o.testWithin(t, row, fakeLimit) })
	} else {
		o.testWithin(t, row, realLimit)
	}
}

func (o Obstacle) testWithin(t *testing.T, row Row, limit time.Duration) {
	env := o.newEnv(t)
	call := row(t, env)
	before := env.contents(t)
	remove := sync.OnceFunc(o.Begin(t, env))
	defer remove()

	cause := errors.New("the cause of the context")
	ctx, cancel := context.WithTimeoutCause(context.Background(), Timeout, cause)
	defer cancel()
	result := make(chan error, 1)
	go func() { result <- call(ctx) }()
	var err error
	select {
	case err = <-result:
	case <-time.After(limit):
		remove()
		t.Fatalf("the call outlasted its context by %v, and then returned: %v", limit-Timeout, <-result)
	}
	remove()
	if err != nil {
		require.ErrorIs(t, err, context.DeadlineExceeded)
		require.NotErrorIs(t, err, cause)
		require.Equal(t, before, env.contents(t), "the call failed, but changed the database")
	}
}

const dir = "db"

// newEnv returns a database with two buckets.
func (o Obstacle) newEnv(t *testing.T) *Env {
	env := &Env{Name: "first"}
	if !o.InMemory {
		env.disk = crashfs.New()
	}
	env.open(t, o.Options)
	for _, name := range []string{"second", env.Name} {
		b, err := env.DB.CreateBucket(t.Context(), kv.Config{Bucket: name, History: 5})
		require.NoError(t, err)
		for i := 1; i <= Revision; i++ {
			_, err := b.PutString(t.Context(), Key, fmt.Sprint(i))
			require.NoError(t, err)
		}
		env.Bucket = b
	}
	if o.Unloaded {
		require.NoError(t, env.DB.Close())
		env.open(t, o.Options)
		b, err := env.DB.Bucket(t.Context(), "second")
		require.NoError(t, err)
		env.Bucket = b
	}
	return env
}

func (env *Env) open(t *testing.T, opts []kv.OpenOption) {
	db := kv.New()
	if env.disk != nil {
		var err error
		db, err = kv.Open(dir, append(slices.Clip(opts), kv.FileSystem(env.disk))...)
		require.NoError(t, err)
	}
	t.Cleanup(func() { require.NoError(t, db.Close()) })
	env.DB = db
}

// contents describes the database without the buckets and keys of obstacles. It reads a copy of the
// disk, so that it loads no bucket.
func (env *Env) contents(t *testing.T) []string {
	ctx := t.Context()
	db := env.DB
	if env.disk != nil {
		var err error
		db, err = kv.OpenReadOnly(dir, kv.FileSystem(env.disk.Everything()))
		require.NoError(t, err)
		defer db.Close()
	}
	names, err := db.BucketNames(ctx)
	require.NoError(t, err)
	var contents []string
	for _, name := range names {
		if name == obstacleName {
			continue
		}
		b, err := db.Bucket(ctx, name)
		require.NoError(t, err)
		attached, err := b.Attachment(ctx, AttachmentName)
		require.NoError(t, err)
		contents = append(contents, fmt.Sprintf("%+v replica=%v attached=%q", b.Config(), b.IsReplica(), attached))

		var export bytes.Buffer
		require.NoError(t, b.Export(ctx, &export))
		for line := range strings.Lines(export.String()) {
			if strings.HasPrefix(line, `{"revision"`) && !strings.Contains(line, `"key":"`+obstacleName) {
				contents = append(contents, line)
			}
		}
	}
	return contents
}
