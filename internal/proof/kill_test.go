package proof

import (
	"bufio"
	"bytes"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/kvtest"
)

var killFor = flag.Duration("kill.for", 2*time.Second, "how long TestKill runs")

// A process that is killed loses no acknowledged operation, under any sync policy. Those in progress
// are complete or absent.
func TestKill(t *testing.T) {
	if runtime.GOOS == "windows" {
		t.Skip("there is no SIGKILL")
	}
	processes, operations := 0, 0
	for start := time.Now(); time.Since(start) < *killFor || operations == 0; {
		k := newKillTest(t)
		for range 10 {
			k.round()
			processes++
		}
		operations += k.operations + k.writers.n
	}
	t.Logf("%d processes were killed after %d operations", processes, operations)
}

// A killTest is a directory. One process after the other writes to it and is killed.
type killTest struct {
	*testing.T
	dir        string
	writers    *writers // share a bucket
	model      *Model   // of the other buckets, where one operation follows the other
	operations int
	live       *liveReader
}

func newKillTest(t *testing.T) *killTest {
	root, err := os.MkdirTemp("", "kv-kill-")
	require.NoError(t, err)
	t.Cleanup(func() {
		if t.Failed() {
			t.Logf("%s has the directory as it is now and as the process left it", root)
			return
		}
		require.NoError(t, os.RemoveAll(root))
	})
	k := &killTest{T: t, dir: filepath.Join(root, "now"), model: NewModel(midnight)}
	k.reopened(kv.Open, func(p kvtest.Place) { k.writers = newWriters(p) })
	k.live = newLiveReader(t, k.dir)
	return k
}

func (k *killTest) reopened(open func(string, ...kv.OpenOption) (*kv.DB, error), do func(kvtest.Place)) {
	k.Helper()
	db, err := open(k.dir)
	require.NoError(k, err)
	do(kvtest.NewEngine(db))
	require.NoError(k, db.Close())
}

// round runs a process, kills it and checks the directory.
func (k *killTest) round() {
	p := startProcess(k.T, k.dir)
	defer func() { _ = p.Process.Kill() }() // if the test fails
	early := rand.IntN(4) == 0              // perhaps while it opens the directory
	if early {
		p.killSoon()
	}
	if p.Do(kvtest.Op{Do: "buckets"}) != killed && !early {
		_, err := kv.Open(k.dir)
		require.ErrorIs(k, err, kv.ErrLocked)
		p.killSoon()
	}
	k.writers.place = p
	var failures []string
	var running sync.WaitGroup
	running.Go(func() { failures = k.writers.run(1e9, func() {}) })
	stop := k.live.follow(k.writers)
	before, after := k.play(p)
	running.Wait()
	stop()
	for _, failure := range failures {
		require.Equal(k, killed, failure)
	}
	p.end(k.T)

	crashed := filepath.Join(filepath.Dir(k.dir), "crashed")
	require.NoError(k, os.RemoveAll(crashed))
	require.NoError(k, os.CopyFS(crashed, os.DirFS(k.dir)))
	var read string
	k.reopened(kv.OpenReadOnly, func(p kvtest.Place) { read = timeless(p) })
	k.reopened(kv.Open, func(p kvtest.Place) {
		found := timeless(p)
		require.Equal(k, read, found, "OpenReadOnly and Open find the same")
		require.Equal(k, found, timeless(k.live), "a live reader finds the same")
		k.live.isSame()
		if k.model = before; found != timeless(before) {
			require.Equal(k, timeless(after), found, "with the last operation; without it:\n%s", timeless(before))
			k.model = after
		}
		state, err := k.writers.check(p, k.writers.newest())
		require.NoError(k, err)
		k.writers.start, k.writers.done = state, nil
		clear(k.writers.pending)
	})
}

// play executes random operations until the process is killed. It returns the states before and
// after the last one.
func (k *killTest) play(p *process) (before, after *Model) {
	skip := []string{"watch", "read", "stop", "sleep", "reopen", "buckets"}
	g := Generator{Model: k.model, Choose: rand.IntN, Profile: Profile{Skip: skip, Values: 600}}
	for {
		before = g.Clone()
		op := g.Next()
		patient(&op)
		want := g.Do(op)
		got := p.Do(op)
		if got == killed {
			return before, g.Model
		}
		require.Equal(k, want, got, "%v", op)
		if k.operations++; k.operations%8 == 0 {
			require.Equal(k, timeless(g.Model), timeless(k.live), "a live reader after %v", op)
		}
	}
}

// patient changes an operation so that its answer does not depend on the time that the test takes.
func patient(op *kvtest.Op) {
	op.TTL *= 1000
	op.MarkerTTL *= 1000
	op.Age, op.Details = -1, false
	for i := range op.Batch {
		patient(&op.Batch[i])
	}
}

// timeless returns what a place has in the buckets of a generator, without times.
func timeless(p kvtest.Place) (text string) {
	for _, name := range []string{kvtest.DefaultBucket, "other"} {
		for _, do := range []string{"status", "dump"} {
			text += p.Do(kvtest.Op{Do: do, Bucket: name}) + "\n"
		}
	}
	return text
}

// A process is a place in another process, which runs TestKilledProcess.
type process struct {
	*exec.Cmd
	output bytes.Buffer
	idle   chan connection
}

// A connection sends operations and receives answers, one a line.
type connection struct {
	ops, answers *os.File
	lines        *bufio.Reader // of answers
}

const connections = 6

// killed is the answer of a process that has ended.
const killed = "killed"

func startProcess(t *testing.T, dir string) *process {
	t.Helper()
	program, err := os.Executable()
	require.NoError(t, err)
	p := &process{Cmd: exec.Command(program, "-test.run=^TestKilledProcess$"), idle: make(chan connection, connections)}
	p.Env = append(os.Environ(), killDir+"="+dir)
	p.Stdout, p.Stderr = &p.output, &p.output
	for range connections {
		ops, toProcess, err := os.Pipe()
		require.NoError(t, err)
		fromProcess, answers, err := os.Pipe()
		require.NoError(t, err)
		p.ExtraFiles = append(p.ExtraFiles, ops, answers)
		p.idle <- connection{toProcess, fromProcess, bufio.NewReader(fromProcess)}
	}
	require.NoError(t, p.Start())
	for _, f := range p.ExtraFiles {
		require.NoError(t, f.Close())
	}
	return p
}

// killSoon kills the process at a random moment.
func (p *process) killSoon() {
	time.AfterFunc(rand.N(200*time.Millisecond), func() { _ = p.Process.Kill() })
}

// end waits until the process has ended.
func (p *process) end(t *testing.T) {
	t.Helper()
	for range connections {
		c := <-p.idle
		require.NoError(t, c.ops.Close())
		require.NoError(t, c.answers.Close())
	}
	_ = p.Wait() // "signal: killed"
	require.Equal(t, -1, p.ProcessState.ExitCode(), "the process has ended before it was killed:\n%s", &p.output)
}

// Do implements [kvtest.Place].
func (p *process) Do(op kvtest.Op) string {
	c := <-p.idle
	defer func() { p.idle <- c }()
	if _, err := fmt.Fprintln(c.ops, op); err != nil {
		return killed
	}
	line, err := c.lines.ReadString('\n')
	if err != nil {
		return killed
	}
	answer, err := strconv.Unquote(strings.TrimSpace(line))
	if err != nil {
		return err.Error()
	}
	return answer
}

// killDir is the environment variable with the directory that TestKilledProcess opens.
const killDir = "KV_KILL_DIR"

// TestKilledProcess is the process that TestKill kills.
func TestKilledProcess(t *testing.T) {
	dir := os.Getenv(killDir)
	if dir == "" {
		t.Skip("only runs in a process of TestKill")
	}
	policies := []kv.OpenOption{kv.SyncAlways(), kv.SyncEvery(time.Millisecond), kv.SyncNever()}
	db, err := kv.Open(dir, policies[rand.IntN(len(policies))], kv.SegmentSize(4096<<rand.IntN(5)))
	require.NoError(t, err)
	place := kvtest.NewEngine(db)
	var serving sync.WaitGroup
	for i := range uintptr(connections) {
		ops, answers := os.NewFile(3+2*i, "ops"), os.NewFile(4+2*i, "answers")
		serving.Go(func() {
			for lines := bufio.NewScanner(ops); lines.Scan(); {
				op, err := kvtest.ParseOp(lines.Text())
				if err != nil {
					panic(err)
				}
				_, _ = fmt.Fprintln(answers, strconv.Quote(place.Do(op)))
			}
		})
	}
	serving.Wait()
}
