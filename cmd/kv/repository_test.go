package main

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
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
	"github.com/revkv/kv/cmd/kv/internal/ui"
	repo "github.com/revkv/kv/internal/repository"
	"github.com/revkv/kv/store/filestore/format"
)

// A verification is the output of "kv verify --json" for a repository.
type verification struct {
	OK     bool
	Points int
	Newest time.Time
	Age    float64 `json:"age_seconds"`
	Spans  []struct{ From, To time.Time }
	Damage []struct{ File string }
	Stale  []struct{ Bucket string }
}

func verified(t *testing.T, points string) (v verification) {
	t.Helper()
	r := runIn(t, t.TempDir(), "", "verify", points, "--json")
	require.NoError(t, json.Unmarshal([]byte(r.out), &v), r.err)
	require.Equal(t, v.OK, r.status == statusDone, r.err)
	return v
}

// savePoint adds a point, and returns its time for --at.
func savePoint(t *testing.T, dir, points string) string {
	done(t, dir, "", "backup", points, "--keep", "1h")
	return verified(t, points).Newest.Format(time.RFC3339Nano)
}

// corruptText flips a bit of a text in the one file that matches a pattern and contains it.
func corruptText(t *testing.T, pattern, text string) (file string) {
	files, err := filepath.Glob(pattern)
	require.NoError(t, err)
	for _, file := range files {
		data, err := os.ReadFile(file)
		require.NoError(t, err)
		if at := bytes.Index(data, []byte(text)); at >= 0 {
			data[at] ^= 1
			require.NoError(t, os.WriteFile(file, data, 0o600))
			return file
		}
	}
	require.FailNow(t, "no file has the text", text)
	return ""
}

func TestCorruptPointIsNotReplacedByAnOlderOne(t *testing.T) {
	t.Parallel()
	dir, points := filepath.Join(t.TempDir(), "buckets"), t.TempDir()
	done(t, dir, "", "add", "B")
	done(t, dir, "", "put", "B", "k", "first")
	first := savePoint(t, dir, points)
	done(t, dir, "", "put", "B", "k", "second")
	savePoint(t, dir, points)
	done(t, dir, "", "put", "B", "k", "bad")
	file := corruptText(t, filepath.Join(points, "*", "*.point"), "second")

	v := verified(t, points)
	require.False(t, v.OK)
	require.Equal(t, 1, v.Points)
	require.Equal(t, filepath.Base(file), filepath.Base(v.Damage[0].File))
	restored := filepath.Join(t.TempDir(), "restored")
	for _, r := range []result{runIn(t, restored, "", "restore", points), runIn(t, dir, "", "revert", "B", "--from", points, "-f")} {
		require.Equal(t, statusFailed, r.status)
		require.Contains(t, r.err, "lists the intact points")
		require.NotContains(t, r.err, "repair")
	}
	require.Equal(t, "bad", done(t, dir, "", "get", "B", "k", "--raw"))

	done(t, restored, "", "restore", points, "--at", first)
	done(t, dir, "", "revert", "B", "--from", points, "--at", first, "-f")
	for _, each := range []string{dir, restored} {
		require.Equal(t, "first", done(t, each, "", "get", "B", "k", "--raw"))
	}
}

func TestUnreadableBucketIsReportedByEveryCommand(t *testing.T) {
	t.Parallel()
	dir, points := filepath.Join(t.TempDir(), "buckets"), t.TempDir()
	for _, bucket := range []string{"B", "C"} {
		done(t, dir, "", "add", bucket)
		done(t, dir, "", "put", bucket, "k", "first")
	}
	first := savePoint(t, dir, points)
	done(t, dir, "", "put", "B", "k", "second")
	done(t, dir, "", "put", "C", "k", "third")
	corruptText(t, filepath.Join(dir, "*", "*.seg"), "second")

	restored := filepath.Join(t.TempDir(), "restored")
	for _, r := range []result{runIn(t, dir, "", "backup", points, "--keep", "1h"), runIn(t, restored, "", "restore", points)} {
		require.Equal(t, statusFailed, r.status)
		require.Contains(t, r.err, "bucket B")
	}
	require.Equal(t, "third", done(t, restored, "", "get", "C", "k", "--raw"))
	v := verified(t, points)
	require.False(t, v.OK)
	require.Equal(t, "B", v.Stale[0].Bucket)

	r := runIn(t, restored, "", "revert", "B", "--from", points, "-f")
	require.Equal(t, statusFailed, r.status)
	_, advised, _ := strings.Cut(strings.TrimSpace(r.err), "--at ")
	require.Equal(t, first, parseTime(t, advised).UTC().Format(time.RFC3339Nano))
	done(t, restored, "", "revert", "B", "--from", points, "--at", advised, "-f")
	done(t, restored, "", "revert", "C", "--from", points, "-f")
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
	}, patience, 5*time.Millisecond, text)
}

// startBackup runs "kv backup --every" until stop is called, which returns the exit status.
func startBackup(t *testing.T, dir, points string) (log *sharedLog, stop func() int) {
	ctx, cancel := context.WithCancel(t.Context())
	log = new(sharedLog)
	status := make(chan int, 1)
	go func() {
		screen := &ui.Screen{Out: bufio.NewWriter(io.Discard), Err: log}
		status <- run(ctx, []string{"backup", points, "--keep", "1h", "--every", "10ms", "--dir", dir}, screen)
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
	done(t, dir, "", "add", "B")
	log, stop := startBackup(t, dir, points)
	second := runIn(t, dir, "", "backup", points, "--keep", "1h")
	require.Equal(t, "Error: back up to "+points+": another backup is writing to the repository\n", second.err)

	idleSince := verified(t, points).Newest
	require.Eventually(t, func() bool { return verified(t, points).Newest.After(idleSince) }, patience, 50*time.Millisecond)

	done(t, dir, "", "put", "B", "k", "before") // each command starts and stops a writer
	marker := filepath.Join(dir, format.MarkerName)
	require.Eventually(t, func() bool { return os.Rename(marker, marker+".away") == nil }, patience, time.Millisecond)
	log.await(t, "the backup keeps trying", 1)
	require.NoError(t, os.Rename(marker+".away", marker))
	log.await(t, "The backup works again", 1)

	done(t, dir, "", "put", "B", "k", "last")
	require.Zero(t, stop())
	restored := filepath.Join(t.TempDir(), "restored")
	done(t, restored, "", "restore", points)
	require.Equal(t, "last", done(t, restored, "", "get", "B", "k", "--raw"))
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
	dir, b := openB(t, kv.Config{})
	_, err := b.Put(t.Context(), "k", make([]byte, 5<<20))
	require.NoError(t, err)
	points := t.TempDir()
	for _, args := range [][]string{
		{"backup", points, "--keep", "1h", "--dir", dir}, {"verify", points}, {"restore", points, "--dir", t.TempDir()},
		{"revert", "B", "--from", points, "--dir", dir},
	} {
		var said bytes.Buffer
		require.Zero(t, run(t.Context(), args, &ui.Screen{Out: bufio.NewWriter(io.Discard), Err: &said, ErrTerminal: true}))
		require.Regexp(t, `\r[^\n]{0,3}`+strings.Replace(args[0], "revert", "compare", 1), said.String())
	}
}

func TestShorterKeepSaysWhatItRemoves(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir, points := t.TempDir(), t.TempDir()
		done(t, dir, "", "add", "B")
		backup := func(keep string) string {
			time.Sleep(time.Hour)
			done(t, dir, "", "put", "B", "k", keep)
			return runIn(t, dir, "", "backup", points, "--keep", keep).err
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
		done(t, dir, "", "add", "B")
		savePoint(t, dir, points)
		require.NotContains(t, runIn(t, t.TempDir(), "", "restore", points, "--at", "today").err, "Warning")
		time.Sleep(3 * time.Hour)
		for _, r := range []result{
			runIn(t, t.TempDir(), "", "restore", points, "--at", "1h"), runIn(t, dir, "", "revert", "B", "--from", points, "--at", "1h"),
		} {
			require.Zero(t, r.status, r.err)
			require.Contains(t, r.err, "Warning: the last point up to that time is 2h0m0s older")
		}
		require.NotContains(t, runIn(t, t.TempDir(), "", "restore", points, "--at", "2h58m").err, "Warning")
		require.NotContains(t, runIn(t, t.TempDir(), "", "restore", points).err, "Warning")
	})
}
