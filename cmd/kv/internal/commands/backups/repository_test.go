package backups

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/cmd/kv/internal/cli"
	"github.com/revkv/kv/cmd/kv/internal/clitest"
	"github.com/revkv/kv/cmd/kv/internal/ui"
	"github.com/revkv/kv/internal/disk/format"
	repo "github.com/revkv/kv/internal/outer/repository"
)

func TestCorruptPointIsNotReplacedByAnOlderOne(t *testing.T) {
	t.Parallel()
	dir, points := filepath.Join(t.TempDir(), "buckets"), t.TempDir()
	clitest.Done(t, dir, "", "add", "B")
	clitest.Done(t, dir, "", "put", "B", "k", "first")
	first := clitest.SavePoint(t, dir, points)
	clitest.Done(t, dir, "", "put", "B", "k", "second")
	clitest.SavePoint(t, dir, points)
	clitest.Done(t, dir, "", "put", "B", "k", "bad")
	file := clitest.CorruptText(t, filepath.Join(points, "*", "*.point"), "second")

	v := clitest.Verified(t, points)
	require.False(t, v.OK)
	require.Equal(t, 1, v.Points)
	require.Equal(t, filepath.Base(file), filepath.Base(v.Damage[0].File))
	restored := filepath.Join(t.TempDir(), "restored")
	for _, r := range []clitest.Result{clitest.RunIn(t, restored, "", "restore", points), clitest.RunIn(t, dir, "", "revert", "B", "--from", points, "--at", "now", "-f")} {
		require.Equal(t, cli.StatusFailed, r.Status)
		require.Contains(t, r.Err, "lists the intact points")
		require.NotContains(t, r.Err, "repair")
	}
	require.Equal(t, "bad", clitest.Done(t, dir, "", "get", "B", "k", "--raw"))

	clitest.Done(t, restored, "", "restore", points, "--at", first)
	clitest.Done(t, dir, "", "revert", "B", "--from", points, "--at", first, "-f")
	for _, each := range []string{dir, restored} {
		require.Equal(t, "first", clitest.Done(t, each, "", "get", "B", "k", "--raw"))
	}
}

func TestUnreadableBucketIsReportedByEveryCommand(t *testing.T) {
	t.Parallel()
	dir, points := filepath.Join(t.TempDir(), "buckets"), t.TempDir()
	for _, bucket := range []string{"B", "C"} {
		clitest.Done(t, dir, "", "add", bucket)
		clitest.Done(t, dir, "", "put", bucket, "k", "first")
	}
	first := clitest.SavePoint(t, dir, points)
	clitest.Done(t, dir, "", "put", "B", "k", "second")
	clitest.Done(t, dir, "", "put", "C", "k", "third")
	clitest.CorruptText(t, filepath.Join(dir, "*", "*.seg"), "second")

	restored := filepath.Join(t.TempDir(), "restored")
	for _, r := range []clitest.Result{clitest.RunIn(t, dir, "", "backup", points, "--keep", "1h"), clitest.RunIn(t, restored, "", "restore", points)} {
		require.Equal(t, cli.StatusFailed, r.Status)
		require.Contains(t, r.Err, "bucket B")
	}
	require.Equal(t, "third", clitest.Done(t, restored, "", "get", "C", "k", "--raw"))
	v := clitest.Verified(t, points)
	require.False(t, v.OK)
	require.Equal(t, "B", v.Stale[0].Bucket)

	r := clitest.RunIn(t, restored, "", "revert", "B", "--from", points, "--at", "now", "-f")
	require.Equal(t, cli.StatusFailed, r.Status)
	_, advised, _ := strings.Cut(strings.TrimSpace(r.Err), "--at ")
	require.Equal(t, first, parseTime(t, advised).UTC().Format(time.RFC3339Nano))
	clitest.Done(t, restored, "", "revert", "B", "--from", points, "--at", advised, "-f")
	clitest.Done(t, restored, "", "revert", "C", "--from", points, "--at", "now", "-f")
}

func parseTime(t *testing.T, text string) time.Time {
	at, err := time.Parse(time.RFC3339, text)
	require.NoError(t, err)
	return at
}

// A sharedLog is the standard error of a command that runs in the background.
type sharedLog struct {
	mu   sync.Mutex
	text strings.Builder
}

func (l *sharedLog) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.Write(p)
}

// await waits until the log has a text n times.
func (l *sharedLog) await(t *testing.T, text string, n int) {
	t.Helper()
	require.Eventually(t, func() bool {
		l.mu.Lock()
		defer l.mu.Unlock()
		return strings.Count(l.text.String(), text) >= n
	}, clitest.Patience, 5*time.Millisecond, text)
}

// startBackup runs "kv backup --every" until stop is called, which returns the exit status.
func startBackup(t *testing.T, dir, points string) (log *sharedLog, stop func() int) {
	ctx, cancel := context.WithCancel(t.Context())
	log = new(sharedLog)
	status := make(chan int, 1)
	go func() {
		screen := &ui.Screen{Out: bufio.NewWriter(io.Discard), Err: log}
		status <- clitest.Run(ctx, []string{"backup", points, "--keep", "1h", "--every", "10ms", "--dir", dir}, screen)
	}()
	stop = sync.OnceValue(func() int {
		cancel()
		return <-status
	})
	t.Cleanup(func() { stop() })
	log.await(t, "Saved the state", 1)
	return log, stop
}

func TestContinuousBackupOutlastsTrouble(t *testing.T) {
	t.Parallel()
	dir, points := filepath.Join(t.TempDir(), "buckets"), t.TempDir()
	clitest.Done(t, dir, "", "add", "B")
	log, stop := startBackup(t, dir, points)
	second := clitest.RunIn(t, dir, "", "backup", points, "--keep", "1h")
	require.Equal(t, "Error: back up to "+points+": another backup is writing to the repository\n", second.Err)

	idleSince := clitest.Verified(t, points).Newest
	require.Eventually(t, func() bool { return clitest.Verified(t, points).Newest.After(idleSince) }, clitest.Patience, 50*time.Millisecond)

	clitest.Done(t, dir, "", "put", "B", "k", "before") // each command starts and stops a writer
	marker := filepath.Join(dir, format.MarkerName)
	require.Eventually(t, func() bool { return os.Rename(marker, marker+".away") == nil }, clitest.Patience, time.Millisecond)
	log.await(t, "the backup keeps trying", 1)
	require.NoError(t, os.Rename(marker+".away", marker))
	log.await(t, "The backup works again", 1)

	clitest.Done(t, dir, "", "put", "B", "k", "last")
	require.Zero(t, stop())
	restored := filepath.Join(t.TempDir(), "restored")
	clitest.Done(t, restored, "", "restore", points)
	require.Equal(t, "last", clitest.Done(t, restored, "", "get", "B", "k", "--raw"))
}

func TestBackupLogRepeatsFailuresOnceAMinute(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var said bytes.Buffer
		log := &backupLog{ui: &ui.Screen{Out: bufio.NewWriter(io.Discard), Err: &said}}
		lines := func(seconds int, saved repo.Saved, err error) int {
			said.Reset()
			for range seconds {
				log.attempt(saved, err)
				time.Sleep(time.Second)
			}
			return strings.Count(said.String(), "\n")
		}
		good := repo.Saved{Time: time.Now()}
		require.Equal(t, 1, lines(300, good, nil))
		require.Equal(t, 3, lines(150, repo.Saved{}, errors.New("no space")))
		require.Equal(t, 1, lines(10, good, repo.ErrPartial))
		require.Equal(t, 2, lines(300, good, nil))
		require.Contains(t, said.String(), "after 160 failed attempts")
		require.Equal(t, 1, lines(10, repo.Saved{Time: good.Time, Warning: errors.New("prune")}, nil))
		require.Equal(t, 1, lines(1, repo.Saved{Time: good.Time, Warning: repo.ErrReplaced}, nil))
	})
}

func TestLongStepsOfARepositoryShowProgress(t *testing.T) {
	t.Parallel()
	dir, b := clitest.OpenB(t, kv.Config{})
	_, err := b.Put(t.Context(), "k", make([]byte, 5<<20))
	require.NoError(t, err)
	points := t.TempDir()
	for _, args := range [][]string{
		{"backup", points, "--keep", "1h", "--dir", dir}, {"verify", points}, {"restore", points, "--dir", t.TempDir()},
		{"revert", "B", "--from", points, "--at", "now", "--dir", dir},
	} {
		var said bytes.Buffer
		require.Zero(t, clitest.Run(t.Context(), args, &ui.Screen{Out: bufio.NewWriter(io.Discard), Err: &said, ErrTerminal: true}))
		require.Regexp(t, `\r[^\n]{0,3}`+strings.Replace(args[0], "revert", "compare", 1), said.String())
	}
}

func TestShorterKeepSaysWhatItRemoves(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir, points := t.TempDir(), t.TempDir()
		clitest.Done(t, dir, "", "add", "B")
		backup := func(keep string) string {
			time.Sleep(time.Hour)
			clitest.Done(t, dir, "", "put", "B", "k", keep)
			return clitest.RunIn(t, dir, "", "backup", points, "--keep", keep, "--force").Err
		}
		require.NotContains(t, backup("30d"), "Removed")
		from := ui.ExactTime(time.Now())
		require.NotContains(t, backup("30d"), "Removed")
		to := ui.ExactTime(time.Now())
		var said string
		for range 12 { // each run ages the points by a tenth of --keep
			said += backup("1s")
		}
		require.Equal(t, 1, strings.Count(said, "Removed"), said)
		require.Contains(t, said, "Removed the points from "+from+" to "+to+",")
	})
}

func TestPointMuchOlderThanAskedFor(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir, points := t.TempDir(), t.TempDir()
		clitest.Done(t, dir, "", "add", "B")
		clitest.SavePoint(t, dir, points)
		require.NotContains(t, clitest.RunIn(t, t.TempDir(), "", "restore", points, "--at", "today").Err, "Warning")
		time.Sleep(3 * time.Hour)
		for _, r := range []clitest.Result{
			clitest.RunIn(t, t.TempDir(), "", "restore", points, "--at", "1h"), clitest.RunIn(t, dir, "", "refill", points, "--at", "1h"),
		} {
			require.Zero(t, r.Status, r.Err)
			require.Contains(t, r.Err, "Warning: the last point up to that time is 2h0m0s older")
		}
		require.NotContains(t, clitest.RunIn(t, t.TempDir(), "", "restore", points, "--at", "2h58m").Err, "Warning")
		require.NotContains(t, clitest.RunIn(t, t.TempDir(), "", "restore", points).Err, "Warning")
	})
}
