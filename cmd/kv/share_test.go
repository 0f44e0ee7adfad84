package main

import (
	"bufio"
	"bytes"
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rogpeppe/go-internal/testscript"
	"github.com/rogpeppe/go-internal/txtar"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/cmd/kv/internal/ui"
	"github.com/revkv/kv/natskv"
	"github.com/revkv/kv/store/filestore/vfs"
)

// writingScripts are the scripts of the commands that work through the holder of the lock.
var writingScripts = []string{
	"add", "article", "compact", "compress", "create", "del", "delete-marker", "edit", "evict", "import", "load",
	"lock", "purge", "put", "revert", "revertfrom", "serverbackup", "undo", "update",
}

// TestSharedScript runs scripts while this process holds and shares KV_DIR, from the moment that
// it exists.
func TestSharedScript(t *testing.T) {
	t.Parallel()
	runsKV := regexp.MustCompile(`(?m)^[^#\n]*\bkv .*$`)
	startsServer := regexp.MustCompile(`.* -- kv serve .*\n(?:.+\n)*`) // up to the end of the paragraph
	params := scriptParams()
	params.Dir = t.TempDir()
	for _, name := range writingScripts {
		script, err := txtar.ParseFile("testdata/script/" + name + ".txtar")
		require.NoError(t, err)
		script.Comment = startsServer.ReplaceAll(script.Comment, nil)
		script.Comment = runsKV.ReplaceAllFunc(script.Comment, func(line []byte) []byte {
			if bytes.Contains(line, []byte("--dir")) { // KV_DIR may be a backup
				return line
			}
			return append([]byte("hold\n"), line...)
		})
		require.NoError(t, os.WriteFile(filepath.Join(params.Dir, name+".txtar"), txtar.Format(script), 0o666))
	}
	var held sync.Map
	params.Cmds["hold"] = func(ts *testscript.TestScript, _ bool, _ []string) {
		dir := ts.Getenv("KV_DIR")
		if !exists(filepath.Join(dir, "REVKV")) {
			return
		}
		if _, isHeld := held.LoadOrStore(dir, nil); isHeld {
			return
		}
		db, err := kv.Open(dir)
		ts.Check(err)
		ts.Defer(func() { _ = db.Close() })
		_, err = natskv.Share(db)
		ts.Check(err)
	}
	testscript.Run(t, params)
}

// A service holds and shares a directory with the bucket B.
type service struct {
	dir    string
	db     *kv.DB
	bucket *kv.Bucket
	shared io.Closer
}

func startService(t *testing.T, opts ...kv.OpenOption) *service {
	t.Helper()
	s := &service{dir: filepath.Join(t.TempDir(), "buckets")}
	var err error
	s.db, err = kv.Open(s.dir, opts...)
	require.NoError(t, err)
	t.Cleanup(func() { _ = s.db.Close() })
	s.bucket, err = s.db.CreateBucket(t.Context(), kv.Config{Bucket: "B", History: 5})
	require.NoError(t, err)
	s.shared, err = natskv.Share(s.db)
	require.NoError(t, err)
	return s
}

// start runs a command in the background.
func (s *service) start(ctx context.Context, in io.Reader, args ...string) <-chan result {
	ended := make(chan result, 1)
	go func() {
		var out, err bytes.Buffer
		screen := &ui.Screen{In: in, Out: bufio.NewWriter(&out), Err: &err}
		status := run(ctx, append([]string{"--dir", s.dir}, args...), screen)
		ended <- result{status, out.String(), err.String()}
	}()
	return ended
}

// The rollback exceeds the limits of NATS on a message and on a batch.
func TestSharedRollbackIsOneCommit(t *testing.T) {
	t.Parallel()
	const keys = 1500
	s := startService(t, kv.SyncNever())
	large := bytes.Repeat([]byte("x"), 3<<20)
	for _, value := range []string{"good", "bad"} {
		ops := []kv.Op{kv.PutOp("large", append(large[:len(large):len(large)], value...))}
		for i := range keys - 1 {
			ops = append(ops, kv.PutOp(fmt.Sprint("key.", i), []byte(value)))
		}
		_, err := s.bucket.Apply(t.Context(), ops...)
		require.NoError(t, err)
	}
	w, err := s.bucket.Watch(t.Context(), "large", kv.UpdatesOnly())
	require.NoError(t, err)
	defer w.Stop()
	before := s.db.Metrics().Buckets["B"].Commits

	done(t, s.dir, "", "revert", "B", "--at", fmt.Sprint(keys), "--force", "--wait", "1h")
	require.Equal(t, before+1, s.db.Metrics().Buckets["B"].Commits)
	changes, err := s.bucket.ChangesSince(t.Context(), ">", keys)
	require.NoError(t, err)
	require.Empty(t, changes)
	for e, err := range w.Events(t.Context()) {
		require.NoError(t, err)
		if !e.CaughtUp {
			require.True(t, bytes.HasSuffix(e.Value, []byte("xgood")))
			break
		}
	}
}

func TestSharedRefusesByName(t *testing.T) {
	t.Parallel()
	s := startService(t)
	for _, args := range [][]string{{"promote", "B"}, {"repair", t.TempDir()}, {"serve", "--listen", "127.0.0.1:0"}} {
		r := runIn(t, s.dir, "", append(args, "--wait", "0")...)
		require.Equal(t, statusFailed, r.status)
		require.Contains(t, r.err, `"kv `+args[0]+`" needs the directory alone`)
	}
}

func TestLockedNamesShare(t *testing.T) {
	t.Parallel()
	s := startService(t)
	require.NoError(t, s.shared.Close())
	r := runIn(t, s.dir, "", "put", "B", "a", "1", "--wait", "0")
	require.Equal(t, statusFailed, r.status)
	require.Contains(t, r.err, "natskv.Share")

	// A command that waits for the lock notices that sharing begins.
	waiting := s.start(t.Context(), strings.NewReader(""), "put", "B", "a", "1", "--wait", "1h")
	_, err := natskv.Share(s.db)
	require.NoError(t, err)
	r = <-waiting
	require.Zero(t, r.status, r.err)
}

// stallingDisk is a file system whose next write can be made to wait.
type stallingDisk struct {
	vfs.OS
	armed   atomic.Bool
	stalled chan struct{}
	resume  chan struct{}
}

func newStallingDisk() *stallingDisk {
	return &stallingDisk{stalled: make(chan struct{}), resume: make(chan struct{})}
}

func (d *stallingDisk) Create(name string) (vfs.File, error) { return d.wrap(d.OS.Create(name)) }

func (d *stallingDisk) OpenWrite(name string) (vfs.File, error) { return d.wrap(d.OS.OpenWrite(name)) }

func (d *stallingDisk) wrap(f vfs.File, err error) (vfs.File, error) {
	if err != nil {
		return nil, err
	}
	return stallingFile{f, d}, nil
}

type stallingFile struct {
	vfs.File
	disk *stallingDisk
}

func (f stallingFile) WriteAt(p []byte, at int64) (int, error) {
	if bytes.Contains(p, []byte("stall")) && f.disk.armed.Swap(false) {
		close(f.disk.stalled)
		<-f.disk.resume
	}
	return f.File.WriteAt(p, at)
}

// A write that has reached the log is reported as made, although the service stops.
func TestServiceStopsDuringAWrite(t *testing.T) {
	t.Parallel()
	disk := newStallingDisk()
	s := startService(t, kv.FileSystem(disk))
	disk.armed.Store(true)
	put := s.start(t.Context(), strings.NewReader(""), "put", "B", "a", "stall")
	<-disk.stalled
	closed := make(chan error, 1)
	go func() { closed <- s.shared.Close() }()
	require.Eventually(t, func() bool { return !exists(filepath.Join(s.dir, ".share.sock")) }, patience, time.Millisecond)
	close(disk.resume)
	r := <-put
	require.Zero(t, r.status, r.err)
	require.Equal(t, "revision 1\n", r.err)
	require.NoError(t, <-closed)
}

func TestImportIsInterrupted(t *testing.T) {
	t.Parallel()
	for want, interrupt := range map[string]func(*service, context.CancelFunc){
		"Error: not written: the program that shares the directory has stopped\n": func(s *service, _ context.CancelFunc) {
			require.NoError(t, s.shared.Close())
		},
		"Error: interrupted\n": func(_ *service, cancel context.CancelFunc) { cancel() },
	} {
		s := startService(t)
		first, last, _ := strings.Cut(done(t, s.dir, "", "export", "B"), "\n")
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		in, export := io.Pipe()
		defer in.Close()
		ended := s.start(ctx, in, "import", "--as", "Copy")
		fmt.Fprintln(export, first)
		require.Eventually(t, func() bool {
			begun, _ := filepath.Glob(filepath.Join(s.dir, "[0-9]*-*"))
			return len(begun) == 2
		}, patience, time.Millisecond)
		interrupt(s, cancel)
		go func() {
			fmt.Fprint(export, last)
			export.Close()
		}()
		r := <-ended
		require.Equal(t, statusFailed, r.status)
		require.Equal(t, want, r.err)
		require.Eventually(t, func() bool { // the name is free again
			_, err := s.db.CreateBucket(t.Context(), kv.Config{Bucket: "Copy"})
			return err == nil
		}, patience, time.Millisecond)
	}
}

// Concurrent commands change different settings, as if they had taken the lock in turn.
func TestSharedEditsInParallel(t *testing.T) {
	t.Parallel()
	s := startService(t)
	var edits []<-chan result
	for _, flag := range []string{"--history=9", "--description=words", "--max-value-size=100", "--ttl=1h"} {
		edits = append(edits, s.start(t.Context(), strings.NewReader(""), "edit", "B", "--force", flag))
	}
	for _, edit := range edits {
		r := <-edit
		require.Zero(t, r.status, r.err)
	}
	want := kv.Config{Bucket: "B", History: 9, Description: "words", MaxValueSize: 100, MaxBytes: -1, TTL: time.Hour}
	require.Equal(t, want, s.bucket.Config())
}

// The service creates keys between the reads and the writes of the command.
func TestSharedLoadKeepsNewKeys(t *testing.T) {
	t.Parallel()
	const keys = 300
	s := startService(t, kv.SyncNever())
	var file strings.Builder
	for i := range keys {
		fmt.Fprintf(&file, "key%d=file\n", i)
	}
	load := s.start(t.Context(), strings.NewReader(file.String()), "load", "B", "--format", "env", "--keep")
	for i := range keys {
		if _, err := s.bucket.Create(t.Context(), fmt.Sprint("key", i), []byte("service")); err != nil {
			require.ErrorIs(t, err, kv.ErrKeyExists)
		}
		time.Sleep(100 * time.Microsecond)
	}
	r := <-load
	require.Zero(t, r.status, r.err)
	status, err := s.bucket.Status(t.Context())
	require.NoError(t, err)
	require.EqualValues(t, keys, status.Newest)
}
