// Package journal tests the writes of many buckets that share an fsync.
package journal

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/internal/disk/crypt"
	"github.com/revkv/kv/store/filestore"
	"github.com/revkv/kv/store/filestore/vfs/crashfs"
)

const (
	dir     = "db"
	buckets = 16
	fsync   = time.Millisecond
	key     = "thirty-two bytes, only for tests"
)

var journal = filepath.Join(dir, "JOURNAL")

// A service has one writer for each bucket. Write n goes to the key n, so that a check finds holes,
// and overwrites the key "last", so that compaction has work. It runs in a synctest bubble.
type service struct {
	t       *testing.T
	disk    *crashfs.FS
	db      *kv.DB
	buckets [buckets]*kv.Bucket
	hook    atomic.Pointer[func(crashfs.Call)]

	mu     sync.Mutex
	writes [buckets][]outcome
}

type outcome int

const (
	unknown outcome = iota // in progress, or in doubt
	acknowledged
	rejected
)

func start(t *testing.T, opts ...kv.OpenOption) *service {
	s := &service{t: t, disk: crashfs.New()}
	s.open(opts...)
	return s
}

var encrypts = os.Getenv("REVKV_ENCRYPTED") != ""

// on adds a disk to some options, and a key if REVKV_ENCRYPTED is set. Only the tests that read no file
// themselves work with a key: see .ci/run.
func on(disk *crashfs.FS, opts ...kv.OpenOption) []kv.OpenOption {
	if encrypts {
		opts = append(opts, kv.Encrypt([]byte(key)))
	}
	return append(opts, kv.FileSystem(disk))
}

// toolOn is like on, for the tools of package filestore.
func toolOn(disk *crashfs.FS) filestore.ToolOptions {
	opts := filestore.ToolOptions{FS: disk}
	if encrypts {
		opts.Keys = crypt.NewKeys([]byte(key))
	}
	return opts
}

// open opens the disk, whose fsyncs then take time, so that those of the writers overlap.
func (s *service) open(opts ...kv.OpenOption) {
	db, err := kv.Open(dir, on(s.disk, opts...)...)
	require.NoError(s.t, err)
	s.db = db
	s.t.Cleanup(func() { _ = db.Close() }) // some tests break the disk
	for i := range s.buckets {
		s.buckets[i], err = db.CreateBucket(s.t.Context(), kv.Config{Bucket: strconv.Itoa(i)})
		require.NoError(s.t, err)
	}
	s.disk.Before(func(c crashfs.Call) {
		if c.Kind == crashfs.Sync && !strings.HasSuffix(c.Name, "REVKV") {
			time.Sleep(fsync)
		}
		if hook := s.hook.Load(); hook != nil {
			(*hook)(c)
		}
	})
}

// before sets the function that precedes each call of the disk. It can be nil.
func (s *service) before(hook func(crashfs.Call)) {
	if hook == nil {
		s.hook.Store(nil)
		return
	}
	s.hook.Store(&hook)
}

func isOfJournal(c crashfs.Call) bool { return strings.HasPrefix(filepath.Base(c.Name), "JOURNAL") }

// isOfSegment reports whether a call concerns a segment of a bucket.
func isOfSegment(c crashfs.Call, bucket int) bool {
	return strings.HasSuffix(c.Name, ".seg") && strings.HasSuffix(filepath.Dir(c.Name), fmt.Sprint("-", bucket))
}

func secretOf(bucket int) string { return fmt.Sprintf("secret-%d.", bucket) }

func valueOf(bucket, n int) []byte { return fmt.Appendf(nil, "%s%-100d", secretOf(bucket), n) }

// put makes the next write to a bucket.
func (s *service) put(bucket int) error {
	s.mu.Lock()
	n := len(s.writes[bucket])
	s.writes[bucket] = append(s.writes[bucket], unknown)
	s.mu.Unlock()
	value := valueOf(bucket, n)
	_, err := s.buckets[bucket].Apply(context.Background(), kv.PutOp(strconv.Itoa(n), value), kv.PutOp("last", value))
	s.mu.Lock()
	defer s.mu.Unlock()
	if err == nil {
		s.writes[bucket][n] = acknowledged
	} else if !errors.Is(err, kv.ErrReadOnly) {
		s.writes[bucket][n] = rejected
	}
	return err
}

// write makes n writes to each bucket, and returns their errors. The first bucket is compacted
// after every so many of them, unless that is 0. That causes a checkpoint.
func (s *service) write(n, compactEvery int) error {
	var errs [buckets]error
	var writers sync.WaitGroup
	for i := range buckets {
		writers.Go(func() {
			for k := 1; k <= n; k++ {
				if err := s.put(i); err != nil {
					errs[i] = err
				}
				if i == 0 && compactEvery > 0 && k%compactEvery == 0 {
					_ = s.buckets[i].Compact(context.Background()) // fails in tests of faults
				}
			}
		})
	}
	writers.Wait()
	return errors.Join(errs[:]...)
}

// recent is the number of writes to each bucket that only the journal has after fillJournal.
const recent = 10

// fillJournal writes until the recent writes of all buckets are durable only in the journal. That
// depends on the scheduler, so it can take several attempts.
func (s *service) fillJournal() {
	for range 50 {
		require.NoError(s.t, s.write(2*recent, 0))
		if encrypts { // no file shows a value, so one bucket that needs the journal must do
			if _, err := s.kill().withoutJournal().read(kv.OpenReadOnly, dir); errors.Is(err, errLost) {
				return
			}
		}
		durable, journaled := s.disk.Strict(), 0
		for i, writes := range s.writes {
			names := filesWith(durable, string(valueOf(i, len(writes)-recent)))
			if len(names) == 1 && filepath.Base(names[0]) == "JOURNAL" {
				journaled++
			}
		}
		if journaled == buckets {
			return
		}
	}
	s.t.Fatal("the buckets do not use the journal")
}

func hasJournal(disk *crashfs.FS) bool {
	for _, f := range disk.Files() {
		if strings.Contains(f.Name, "JOURNAL") {
			return true
		}
	}
	return false
}

// filesWith returns the names of the files that contain a string.
func filesWith(disk *crashfs.FS, text string) (names []string) {
	for _, f := range disk.Files() {
		if data, _ := disk.ReadFile(f.Name); bytes.Contains(data, []byte(text)) {
			names = append(names, f.Name)
		}
	}
	return names
}

// A crash is a disk, with the outcomes that the writers knew before.
type crash struct {
	disk   *crashfs.FS
	writes [buckets][]outcome
}

// kill returns the disk after the death of the process. Its images are power cuts.
func (s *service) kill() (c crash) {
	s.mu.Lock()
	for i := range s.writes {
		c.writes[i] = append(c.writes[i], s.writes[i]...)
	}
	s.mu.Unlock()
	c.disk = s.disk.Everything()
	return c
}

func (c crash) strict() crash { return crash{c.disk.Strict(), c.writes} }

func (c crash) mix(seed int) crash {
	return crash{c.disk.Mix(rand.New(rand.NewPCG(1, uint64(seed)))), c.writes}
}

type opener func(dir string, opts ...kv.OpenOption) (*kv.DB, error)

// errLost is the error of a database that opens, and lacks an acknowledged write.
var errLost = errors.New("an acknowledged write is lost")

// read opens a directory of the disk, and returns the result of check.
func (c crash) read(open opener, dir string, opts ...kv.OpenOption) (string, error) {
	db, err := open(dir, on(c.disk, opts...)...)
	if err != nil {
		return "", err
	}
	defer db.Close() // fails on a broken disk
	return c.check(db)
}

// check returns the keys of all buckets, or an error if the database lacks an acknowledged write, or
// has a rejected one.
func (c crash) check(db *kv.DB) (string, error) {
	ctx := context.Background()
	var all strings.Builder
	for i, writes := range c.writes {
		b, err := db.Bucket(ctx, strconv.Itoa(i))
		if err != nil {
			return "", err
		}
		for n, outcome := range writes {
			e, err := b.Get(ctx, strconv.Itoa(n))
			switch found := err == nil; {
			case !found && !errors.Is(err, kv.ErrKeyNotFound):
				return "", err
			case !found && outcome == acknowledged:
				return "", fmt.Errorf("%w: %d of bucket %d", errLost, n, i)
			case found && (outcome == rejected || !bytes.Equal(e.Value, valueOf(i, n))):
				return "", fmt.Errorf("bucket %d has %q for write %d, whose outcome was %d", i, e.Value, n, outcome)
			case found:
				fmt.Fprintf(&all, "%d/%d@%d ", i, n, e.Revision)
			}
		}
	}
	return all.String(), nil
}

// mustRead is read for the directory of the service.
func (c crash) mustRead(t *testing.T, open opener, opts ...kv.OpenOption) string {
	t.Helper()
	found, err := c.read(open, dir, opts...)
	require.NoError(t, err)
	return found
}
