package power

import (
	"context"
	"errors"
	"io"
	"io/fs"
	"math/rand/v2"
	"net/rpc"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"github.com/revkv/kv"
	"github.com/revkv/kv/internal/outer/inside"
	"github.com/revkv/kv/kvbackup"
	"github.com/revkv/kv/kvtest"
)

var ctx = context.Background()

// A process uses a mounted disk for the test, which calls the methods of its server.
type process struct {
	*rpc.Client
	cmd *exec.Cmd
}

type pipes struct {
	io.Reader
	io.WriteCloser
}

func startProcess(t *testing.T, m *mount) process {
	program, err := os.Executable()
	require.NoError(t, err)
	cmd := m.command(program)
	cmd.Env = append(os.Environ(), rootVariable+"="+m.root)
	cmd.Stderr = os.Stderr
	input, output, err := startWithPipes(cmd)
	require.NoError(t, err)
	return process{rpc.NewClient(pipes{output, input}), cmd}
}

// call calls a method that has neither an argument nor a result.
func (p process) call(method string) error { return p.Call("server."+method, none{}, &none{}) }

// stop kills the process if it still runs, and waits for it.
func (p process) stop() {
	_ = p.cmd.Process.Kill()
	_ = p.cmd.Wait() // "signal: killed"
}

// A server is the inside of a process. Its methods have the form that package rpc requires.
type server struct {
	db     *kv.DB
	backup *kvbackup.Backup
}

type none = struct{}

func serve(root string) {
	if err := errors.Join(os.Chdir(root), rpc.RegisterName("server", new(server))); err != nil {
		panic(err)
	}
	rpc.ServeConn(pipes{os.Stdin, os.Stdout})
}

var policies = map[string]kv.OpenOption{
	"always": kv.SyncAlways(),
	"every":  kv.SyncEvery(10 * time.Millisecond),
	"never":  kv.SyncNever(),
}

// Options are the arguments of server.Open.
type Options struct {
	Policy      string
	SegmentSize int64
	OnDemand    bool
}

func (s *server) Open(o Options, _ *none) (err error) {
	options := []kv.OpenOption{policies[o.Policy], kv.SegmentSize(o.SegmentSize)}
	if o.OnDemand {
		options = append(options, kv.LoadOnDemand())
	}
	go writeBack()
	s.db, err = kv.Open(database, options...)
	return err
}

func (s *server) Contents(_ none, found *contents) (err error) {
	*found, err = contentsOf(s.db)
	return err
}

// Do executes an operation. Compression changes no answer, so the model does not know the setting.
func (s *server) Do(op kvtest.Op, answer *string) error {
	if !configures(op) {
		*answer = kvtest.NewEngine(s.db).Do(op)
		return nil
	}
	cfg := op.Config()
	cfg.Compression = op.History%2 == 1
	_, err := s.db.CreateOrUpdateBucket(ctx, inside.Replacement(cfg))
	*answer = kvtest.DoneAnswer(err)
	return nil
}

func configures(op kvtest.Op) bool { return op.Do == "create-bucket" || op.Do == "update-bucket" }

// Submit executes puts in their order, so that they share a group commit.
func (s *server) Submit(puts []kvtest.Op, answers *[]string) error {
	b, err := s.db.Bucket(ctx, puts[0].Bucket)
	if err != nil {
		return err
	}
	results := make([]chan string, len(puts))
	for i, put := range puts {
		results[i] = make(chan string, 1)
		b.Submit(ctx, kv.PutOp(put.Key, []byte(put.Value)), func(revision uint64, err error) {
			results[i] <- kvtest.RevisionAnswer(revision, err)
		})
	}
	for _, result := range results {
		*answers = append(*answers, <-result)
	}
	return nil
}

func (s *server) Compact(bucket string, _ *none) error {
	b, err := s.db.Bucket(ctx, bucket)
	if err != nil {
		return err
	}
	return b.Compact(ctx)
}

func (s *server) Sync(none, *none) error  { return s.db.Sync(ctx) }
func (s *server) Close(none, *none) error { return s.db.Close() }

// StartBackup keeps points so briefly that the repository is pruned during a workload.
func (s *server) StartBackup(none, *none) (err error) {
	options := kvbackup.Options{Keep: 100 * time.Millisecond, Every: time.Hour, OnError: func(error) {}}
	s.backup, err = kvbackup.Start(s.db, repository, options)
	return err
}

func (s *server) SaveBackup(none, *none) error {
	_, err := s.backup.Save(ctx)
	return err
}

func (s *server) CloseBackup(none, *none) error { return s.backup.Close() }

// writeBack does quickly what the kernel and other programs do over minutes: it sends random dirty
// pages to the disk without a flush, and makes the file system commit its journal. It ignores
// errors, because files come and go.
func writeBack() {
	for range time.Tick(15 * time.Millisecond) {
		_ = filepath.WalkDir(database, func(path string, _ fs.DirEntry, _ error) error {
			if f, err := os.Open(path); err == nil {
				offset, length := rand.Int64N(6)*blockSize, (1+rand.Int64N(3))*blockSize
				_ = unix.SyncFileRange(int(f.Fd()), offset, length, unix.SYNC_FILE_RANGE_WRITE)
				_ = f.Close()
			}
			return nil
		})
		if rand.IntN(4) > 0 {
			continue
		}
		if f, err := os.Create("neighbour"); err == nil {
			_, _ = f.WriteString("another program")
			_ = errors.Join(f.Sync(), f.Close())
		}
	}
}
