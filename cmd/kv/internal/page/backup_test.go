package page

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/chromedp/chromedp"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/cmd/kv/internal/copies"
	"github.com/revkv/kv/cmd/kv/internal/moment"
	"github.com/revkv/kv/cmd/kv/internal/task"
	"github.com/revkv/kv/cmd/kv/internal/ui"
	repo "github.com/revkv/kv/internal/outer/repository"
	"github.com/revkv/kv/natskv"
)

// useBackup restarts a site as with --from, and with standard input.
func (s *site) useBackup(name string, in io.Reader) {
	run := &task.Task{Ctx: s.t.Context(), UI: &ui.Screen{In: in, Out: bufio.NewWriter(io.Discard), Err: io.Discard}}
	s.t.Cleanup(func() { assert.NoError(s.t, run.End(nil)) })
	s.stop()
	var err error
	s.Backup, err = copies.NewReader(run, nil).NewReusableBackup(name)
	require.NoError(s.t, err)
	s.serve(s.source, s.hosts[0])
}

// savePoint adds a point to a repository, and returns its time.
func savePoint(t *testing.T, db *kv.DB, dir string) string {
	w, err := repo.OpenWriter(db, dir, repo.Options{Keep: time.Hour})
	require.NoError(t, err)
	saved, err := w.Save(t.Context())
	require.NoError(t, errors.Join(err, w.Close()))
	return saved.Time.Format(repo.TimeLayout)
}

// archiveOf returns the backup of a bucket "shop" with pairs of keys and values.
func archiveOf(t *testing.T, pairs ...string) []byte {
	db, err := kv.Open(t.TempDir(), kv.SyncNever())
	require.NoError(t, err)
	bucket(t, db, "shop", 1, pairs...)
	var archive bytes.Buffer
	require.NoError(t, errors.Join(db.Backup(t.Context(), &archive), db.Close()))
	return archive.Bytes()
}

// previewBackup previews the rollback of the bucket "shop", and returns a function that applies it.
func (s *site) previewBackup() (apply func() int) {
	s.t.Helper()
	var p preview
	parameters := []string{"bucket", "shop", "backup", "", "plan", ""}
	require.Equal(s.t, http.StatusOK, s.ask("GET", "back", "", &p, parameters...))
	body, err := json.Marshal(p.Plan)
	require.NoError(s.t, err)
	return func() int { return s.ask("POST", "back", string(body), nil, parameters...) }
}

func (s *site) lastChange(key string) string { return text(s.revisions("shop", key)[0].Changes) }

func TestRollbackFromAnArchive(t *testing.T) {
	t.Parallel()
	everywhere(t, func(t *testing.T, newSite siteFunc) {
		archive := archiveOf(t, "a", "good")
		file := filepath.Join(t.TempDir(), "backup.tar")
		require.NoError(t, os.WriteFile(file, archive, 0o600))
		for _, name := range []string{file, "-"} {
			s := newSite(t, func(db *kv.DB) { bucket(t, db, "shop", 5, "a", "bad", "b", "new") })
			s.useBackup(name, bytes.NewReader(archive))
			apply := s.previewBackup()
			require.Equal(t, http.StatusOK, apply())
			assert.Equal(t, "bad -> good", s.lastChange("a"))
			assert.Equal(t, "new -> none", s.lastChange("b"))
		}
	})
}

func TestRollbackWritesNoValueOfAReplacedBackup(t *testing.T) {
	t.Parallel()
	file := filepath.Join(t.TempDir(), "backup.tar")
	require.NoError(t, os.WriteFile(file, archiveOf(t, "a", "shown"), 0o600))
	s := newSite(t, func(db *kv.DB) { bucket(t, db, "shop", 5, "a", "bad") })
	s.useBackup(file, nil)
	apply := s.previewBackup()
	require.NoError(t, os.WriteFile(file, archiveOf(t, "a", "unseen"), 0o600))
	assert.Equal(t, http.StatusConflict, apply())
	assert.Len(t, s.revisions("shop", "a"), 1)
}

func TestRequestNamesNoBackup(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	s := newSite(t, func(db *kv.DB) {
		bucket(t, db, "shop", 1, "a", "good")
		savePoint(t, db, dir)
	})
	check := func(want string) {
		for _, path := range []string{"back", "points", "saved"} {
			var f failure
			assert.Equal(t, http.StatusBadRequest, s.ask("GET", path, "", &f, "bucket", "shop", "backup", dir, "until", dir))
			assert.Contains(t, f.Error, want)
		}
	}
	check("--from")
	s.useBackup(dir, nil)
	check("a moment is")
}

func TestCorruptRepositoryIsAnError(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	s := newSite(t, func(db *kv.DB) {
		bucket(t, db, "shop", 1, "a", "precious")
		savePoint(t, db, dir)
		bucket(t, db, "shop", 1, "a", "bad")
	})
	s.useBackup(dir, nil)
	points, err := filepath.Glob(filepath.Join(dir, "*", "*"))
	require.NoError(t, err)
	for _, name := range points {
		data, err := os.ReadFile(name)
		require.NoError(t, err)
		require.NoError(t, os.WriteFile(name, bytes.ReplaceAll(data, []byte("precious"), []byte("precarie")), 0o600))
	}
	var f failure
	assert.NotEqual(t, http.StatusOK, s.ask("GET", "back", "", &f, "bucket", "shop", "backup", ""))
	assert.Contains(t, f.Error, "the point cannot be read")
	var list savedList
	require.Equal(t, http.StatusOK, s.ask("GET", "saved", "", &list, "bucket", "shop", "key", "a"))
	assert.Empty(t, list.Revisions)
	assert.Contains(t, list.Problem, "The writes of some points are missing")
}

func TestPagesReachEachPointOfADay(t *testing.T) {
	t.Parallel()
	times := make([]time.Time, 86_400)
	for i := range times {
		times[i] = time.Unix(int64(1+i), 0)
	}
	seen := 0
	for list := pointsUpTo(times, nil); len(list.Times) > 0; {
		require.Len(t, list.Times, listedPoints)
		require.Equal(t, times[len(times)-1-seen], list.Times[0])
		seen += listedPoints
		earlier := pointsUpTo(times, &moment.Moment{Time: list.Earlier})
		if len(earlier.Times) > 0 {
			require.Equal(t, list.Times[0], earlier.Later)
		}
		list = earlier
	}
	assert.Equal(t, len(times), seen)
}

func TestSavedHistoryListsTheStatesOfPoints(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	s := newSite(t, func(db *kv.DB) {
		for i := range listedPoints + 2 {
			bucket(t, db, "shop", 5, "a", "brief", "a", fmt.Sprint(i), "other", "x")
			savePoint(t, db, dir)
			bucket(t, db, "shop", 5, "a", fmt.Sprint(i), "other", fmt.Sprint("after ", i))
			savePoint(t, db, dir)
		}
	})
	s.useBackup(dir, nil)
	var newer, older savedList
	s.ask("GET", "saved", "", &newer, "bucket", "shop", "key", "a")
	require.Len(t, newer.Revisions, listedPoints)
	assert.Equal(t, "1 -> 2", text(newer.Revisions[listedPoints-1].Changes))
	assert.Equal(t, 2, newer.Revisions[1].Omitted)
	s.ask("GET", "saved", "", &older, "bucket", "shop", "key", "a", "until", newer.Earlier.Format(repo.TimeLayout))
	require.Len(t, older.Revisions, 2)
	assert.Zero(t, older.Earlier)

	var p preview // other keys keep their writes until the key changes
	s.ask("GET", "back", "", &p, "bucket", "shop", "backup", older.Revisions[0].Until.Format(repo.TimeLayout))
	require.Len(t, p.Changes, 2)
	assert.Equal(t, "21 -> 1", text(p.Changes[0].Changes))
	assert.Equal(t, "after 21 -> after 1", text(p.Changes[1].Changes))
}

func TestLastPointWithARevisionHasItsBucket(t *testing.T) {
	t.Parallel()
	for _, recreated := range [][]string{{"a", "default"}, {"a", "good"}, {"other", "default"}} {
		dir := t.TempDir()
		s := newSite(t, func(db *kv.DB) {
			bucket(t, db, "shop", 1, "a", "good", "b", "good")
			savePoint(t, db, dir)
			require.NoError(t, db.DeleteBucket(t.Context(), "shop"))
			bucket(t, db, "shop", 1)
			savePoint(t, db, dir)
			bucket(t, db, "shop", 1, recreated...)
			savePoint(t, db, dir)
		})
		s.useBackup(dir, nil)
		var saved savedList
		s.ask("GET", "saved", "", &saved, "bucket", "shop", "key", "a")
		until := saved.Revisions[len(saved.Revisions)-1].Until
		var p preview
		s.ask("GET", "back", "", &p, "bucket", "shop", "key", "b", "backup", until.Format(repo.TimeLayout))
		require.Len(t, p.Changes, 1, recreated)
		assert.Equal(t, "none -> good", text(p.Changes[0].Changes))
	}
}

// A job has overwritten all keys beyond their history, in a service that checks its values.
func TestBrowserRepairsFromARepository(t *testing.T) {
	t.Parallel()
	browser := openBrowser(t)
	dir := t.TempDir()
	s := newSite(t, func(*kv.DB) {})
	db, _ := s.startService(natskv.ShareOptions{BeforeWrite: func(_ context.Context, _ natskv.Peer, e kv.Entry) (map[string][]string, error) {
		if e.Key == "legacy" {
			return nil, errors.New("it is retired")
		}
		return author("operator"), nil
	}})
	shop := bucket(t, db, "shop", 2, "milk", "1", "legacy", "old", "tea", "3")
	savePoint(t, db, dir)
	for _, value := range []string{"bad", "worse"} {
		bucket(t, db, "shop", 2, "milk", value, "legacy", value, "tea", value)
		savePoint(t, db, dir)
	}

	w := open(t, browser, s.URL()+"#bucket=shop&at=3")
	w.shows("The bucket has not kept the values of its keys from that time.")
	w.shows("kv ui --from <backup> --dir here")

	s.useBackup(dir, nil)
	w = open(t, browser, s.URL()+"#bucket=shop")
	w.do(chromedp.SendKeys(chromedp.CSS("input[name=moment]"), "yesterday\r"))
	w.shows("The bucket has kept nothing from that time. Revert from the backup…")

	w = open(t, browser, s.URL()+"#bucket=shop&at=3&pane=back")
	w.shows("3 keys cannot be reverted")
	w.press("Revert from the backup…")
	w.shows("The repository has 3 points")
	w.do(chromedp.SendKeys(chromedp.CSS("input[name=only]"), "legacy\r"))
	w.shows("old→bad")
	w.press("Revert the whole bucket to a point with revision 2")
	w.previews("legacy worse old milk worse 1 tea worse 3")
	savePoint(t, db, dir) // the repository grows
	w.press("Revert 3 keys in the whole bucket")
	w.shows("it is retired")
	w.press("Revert legacy")
	w.press("Revert 2 keys in the whole bucket")
	w.shows("Reverted 2 keys in the whole bucket to the backup of ")
	tea, err := shop.Get(t.Context(), "tea")
	require.NoError(t, err)
	assert.Equal(t, "3", string(tea.Value))
	assert.Equal(t, author("operator"), tea.Headers)
	w.press("Undo all in shop")
	w.shows("3→worse")

	w.press("Revert from the backup…")
	w.shows("The repository has 4 points")
	w.do(chromedp.SendKeys(chromedp.CSS("input[name=only]"), "milk\r"))
	w.press("Revert this key to a point with revision 1")
	w.press("Revert 1 key")
	w.shows("Reverted the key “milk” to the backup of ")
	assert.Equal(t, "worse -> 1", s.lastChange("milk"))
	assert.Equal(t, "3 -> worse", s.lastChange("tea"))
}
