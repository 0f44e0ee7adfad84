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
	"testing/synctest"
	"time"

	"github.com/rogpeppe/go-internal/testscript"
	"github.com/rogpeppe/go-internal/txtar"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/cmd/kv/internal/backend"
	"github.com/revkv/kv/cmd/kv/internal/cli"
	"github.com/revkv/kv/cmd/kv/internal/clitest"
	"github.com/revkv/kv/cmd/kv/internal/paths"
	"github.com/revkv/kv/cmd/kv/internal/ui"
	"github.com/revkv/kv/internal/disk/format"
	"github.com/revkv/kv/natskv"
	"github.com/revkv/kv/store/filestore/vfs"
)

// writingScripts are the scripts of the commands that work through the holder of the lock.
var writingScripts = []string{
	"add", "article", "compact", "compress", "create", "del", "delete-marker", "edit", "evict", "import", "load",
	"lock", "purge", "put", "revert", "revertfrom", "revertpurged", "serverbackup", "undo", "update",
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
		if !paths.Exists(filepath.Join(dir, "REVKV")) {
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

// startBeside runs a command in the background.
func startBeside(ctx context.Context, s *clitest.Service, in io.Reader, args ...string) <-chan clitest.Result {
	ended := make(chan clitest.Result, 1)
	go func() {
		var out, err bytes.Buffer
		screen := &ui.Screen{In: in, Out: bufio.NewWriter(&out), Err: &err}
		status := clitest.Run(ctx, append([]string{"--dir", s.Dir}, args...), screen)
		ended <- clitest.Result{Status: status, Out: out.String(), Err: err.String()}
	}()
	return ended
}

// The rollback exceeds the limits of NATS on a message and on a batch.
func TestSharedRollbackIsOneCommit(t *testing.T) {
	t.Parallel()
	const keys = 1500
	s := clitest.StartService(t, kv.SyncNever())
	large := bytes.Repeat([]byte("x"), 3<<20)
	for _, value := range []string{"good", "bad"} {
		ops := []kv.Op{kv.PutOp("large", append(large[:len(large):len(large)], value...))}
		for i := range keys - 1 {
			ops = append(ops, kv.PutOp(fmt.Sprint("key.", i), []byte(value)))
		}
		_, err := s.Bucket.Apply(t.Context(), ops...)
		require.NoError(t, err)
	}
	w, err := s.Bucket.Watch(t.Context(), "large", kv.UpdatesOnly())
	require.NoError(t, err)
	defer w.Stop()
	before := s.DB.Metrics().Buckets["B"].Commits

	clitest.Done(t, s.Dir, "", "revert", "B", "--at", fmt.Sprint(keys), "--force", "--wait", "1h")
	require.Equal(t, before+1, s.DB.Metrics().Buckets["B"].Commits)
	changes, err := s.Bucket.ChangesSince(t.Context(), ">", keys)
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
	s := clitest.StartService(t)
	for _, args := range [][]string{{"promote", "B"}, {"repair", t.TempDir()}, {"serve", "--listen", "127.0.0.1:0"}} {
		r := clitest.RunIn(t, s.Dir, "", append(args, "--wait", "0")...)
		require.Equal(t, cli.StatusFailed, r.Status)
		require.Contains(t, r.Err, `"kv `+args[0]+`" needs the directory alone`)
	}
}

func TestLockedNamesShare(t *testing.T) {
	t.Parallel()
	s := clitest.StartService(t)
	require.NoError(t, s.Shared.Close())
	r := clitest.RunIn(t, s.Dir, "", "put", "B", "a", "1", "--wait", "0")
	require.Equal(t, cli.StatusFailed, r.Status)
	require.Contains(t, r.Err, "natskv.Share")

	// A command that waits for the lock notices that sharing begins.
	waiting := startBeside(t.Context(), s, strings.NewReader(""), "put", "B", "a", "1", "--wait", "1h")
	_, err := natskv.Share(s.DB)
	require.NoError(t, err)
	r = <-waiting
	require.Zero(t, r.Status, r.Err)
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
	s := clitest.StartService(t, kv.FileSystem(disk))
	disk.armed.Store(true)
	put := startBeside(t.Context(), s, strings.NewReader(""), "put", "B", "a", "stall")
	<-disk.stalled
	closed := make(chan error, 1)
	go func() { closed <- s.Shared.Close() }()
	require.Eventually(t, func() bool { return !paths.Exists(filepath.Join(s.Dir, ".share.sock")) }, clitest.Patience, time.Millisecond)
	close(disk.resume)
	r := <-put
	require.Zero(t, r.Status, r.Err)
	require.Equal(t, "revision 1\n", r.Err)
	require.NoError(t, <-closed)
}

func TestImportIsInterrupted(t *testing.T) {
	t.Parallel()
	for want, interrupt := range map[string]func(*clitest.Service, context.CancelFunc){
		"Error: not written: the program that shares the directory has stopped\n": func(s *clitest.Service, _ context.CancelFunc) {
			require.NoError(t, s.Shared.Close())
		},
		"Error: interrupted\n": func(_ *clitest.Service, cancel context.CancelFunc) { cancel() },
	} {
		s := clitest.StartService(t)
		first, last, _ := strings.Cut(clitest.Done(t, s.Dir, "", "export", "B"), "\n")
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		in, export := io.Pipe()
		defer in.Close()
		ended := startBeside(ctx, s, in, "import", "--as", "Copy")
		fmt.Fprintln(export, first)
		require.Eventually(t, func() bool {
			begun, _ := filepath.Glob(filepath.Join(s.Dir, "[0-9]*-*"))
			return len(begun) == 2
		}, clitest.Patience, time.Millisecond)
		interrupt(s, cancel)
		go func() {
			fmt.Fprint(export, last)
			export.Close()
		}()
		r := <-ended
		require.Equal(t, cli.StatusFailed, r.Status)
		require.Equal(t, want, r.Err)
		require.Eventually(t, func() bool { // the name is free again
			_, err := s.DB.CreateBucket(t.Context(), kv.Config{Bucket: "Copy"})
			return err == nil
		}, clitest.Patience, time.Millisecond)
	}
}

// Concurrent commands change different settings, as if they had taken the lock in turn.
func TestSharedEditsInParallel(t *testing.T) {
	t.Parallel()
	s := clitest.StartService(t)
	var edits []<-chan clitest.Result
	for _, flag := range []string{"--history=9", "--description=words", "--max-value-size=100", "--ttl=1h"} {
		edits = append(edits, startBeside(t.Context(), s, strings.NewReader(""), "edit", "B", "--force", flag))
	}
	for _, edit := range edits {
		r := <-edit
		require.Zero(t, r.Status, r.Err)
	}
	want := kv.Config{Bucket: "B", History: 9, Description: "words", MaxValueSize: 100, MaxBytes: -1, TTL: time.Hour}
	require.Equal(t, want, s.Bucket.Config())
}

// The service creates keys between the reads and the writes of the command.
func TestSharedLoadKeepsNewKeys(t *testing.T) {
	t.Parallel()
	const keys = 300
	s := clitest.StartService(t, kv.SyncNever())
	var file strings.Builder
	for i := range keys {
		fmt.Fprintf(&file, "key%d=file\n", i)
	}
	load := startBeside(t.Context(), s, strings.NewReader(file.String()), "load", "B", "--format", "env", "--keep")
	for i := range keys {
		if _, err := s.Bucket.Create(t.Context(), fmt.Sprint("key", i), []byte("service")); err != nil {
			require.ErrorIs(t, err, kv.ErrKeyExists)
		}
		time.Sleep(100 * time.Microsecond)
	}
	r := <-load
	require.Zero(t, r.Status, r.Err)
	status, err := s.Bucket.Status(t.Context())
	require.NoError(t, err)
	require.EqualValues(t, keys, status.Newest)
}

// Programs in containers have the same process ID. Here they pass the lock on without a gap.
func TestEachHolderGetsTheWholeWait(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	require.NoError(t, clitest.WriteTo(dir, func(*kv.DB) error { return nil }))
	marker := filepath.Join(dir, format.MarkerName)
	lock, err := vfs.OS{}.Lock(marker)
	require.NoError(t, err)
	defer lock.Close()
	if l, ok := lock.(vfs.MandatoryLock); ok && l.Mandatory() {
		return // a holder cannot be imitated
	}
	synctest.Test(t, func(t *testing.T) {
		const wait, holders, turn = 10 * time.Second, 4, 7 * time.Second
		began := time.Now()
		ended := make(chan error, 1)
		for i := range holders {
			token := strings.Repeat(string(rune('A'+i)), format.TokenLen)
			require.NoError(t, os.WriteFile(marker, format.OpenMarker(1, token), 0o600))
			if i == 0 {
				go func() {
					ended <- backend.Opening{Dir: dir, Wait: wait}.Write(t.Context(), func(backend.Files) error { return nil })
				}()
			}
			time.Sleep(turn)
		}
		require.ErrorIs(t, <-ended, kv.ErrLocked)
		require.GreaterOrEqual(t, time.Since(began), (holders-1)*turn+wait)
	})
}
