package page

import (
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/cmd/kv/internal/rollback"
)

// confirm applies some steps of a preview of the bucket shop, as the page does.
func (s *site) confirm(p preview, steps []step, answer any, parameters ...string) int {
	s.t.Helper()
	body, err := json.Marshal(steps)
	require.NoError(s.t, err)
	return s.ask("POST", "back", string(body), answer, slices.Concat(parameters, []string{"bucket", "shop", "plan", "", "newest", fmt.Sprint(p.Newest)})...)
}

// edit writes pairs of keys and values to the bucket shop, and waits until the site has them.
func (s *site) edit(history uint8, pairs ...string) {
	s.t.Helper()
	s.change(func(db *kv.DB) { bucket(s.t, db, "shop", history, pairs...) })
	key, value := pairs[len(pairs)-2], pairs[len(pairs)-1]
	require.Eventually(s.t, func() bool { return s.values("")[key] == value }, time.Minute, time.Millisecond)
}

func writeArchive(t *testing.T, db *kv.DB, name string) {
	f, err := os.Create(name)
	require.NoError(t, err)
	require.NoError(t, db.Backup(t.Context(), f))
	require.NoError(t, f.Close())
}

func TestRollbackOfAField(t *testing.T) {
	t.Parallel()
	for _, source := range []string{"history", "repository", "archive"} {
		for _, end := range []string{"alone", "until", "by"} {
			t.Run(source+" "+end, func(t *testing.T) {
				t.Run("directory", func(t *testing.T) { testRollbackOfAField(t, newSite, source, end) })
				t.Run("server", func(t *testing.T) { testRollbackOfAField(t, newStoredRemoteSite, source, end) })
			})
		}
	}
}

func testRollbackOfAField(t *testing.T, newSite siteFunc, source, end string) {
	const history = 10
	keys := []string{"corrected", "deleted", "edited", "late", "plain", "repriced", "unselected"}
	backup := filepath.Join(t.TempDir(), "backup")
	var point, until string
	s := newSite(t, func(db *kv.DB) {
		b := bucket(t, db, "shop", history)
		putAll(t, b, "ann", record(9, 1), keys...)
		switch source {
		case "repository":
			point = savePoint(t, db, backup)
		case "archive":
			writeArchive(t, db, backup)
		}
		putAll(t, b, "job", record(0, 1), keys...)
		until = time.Now().Format(time.RFC3339Nano)
		putAll(t, b, "ann", record(0, 2), "edited")
		putAll(t, b, "ann", record(7, 1), "repriced")
		_, err := b.Delete(t.Context(), "deleted")
		require.NoError(t, err)
		if source == "repository" {
			savePoint(t, db, backup)
		}
	})
	parameters := []string{"field", "price"}
	if source != "history" {
		s.useBackup(backup, nil)
		parameters = append(parameters, "backup", point)
	}
	parameters = append(parameters, map[string][]string{"until": {"until", until}, "by": {"by", "Author: job"}}[end]...)
	at := uint64(len(keys))

	p := s.preview(at, parameters...)
	assert.Equal(t, []string{"deleted"}, p.Spared.NoObject)
	repriced := record(7, 1)
	var repeated []rollback.Conflict
	if end == "alone" {
		repriced = record(9, 1)
		assert.Equal(t, []rollback.FieldCount{{Field: "price", Keys: 6}, {Field: "note", Keys: 1}}, p.Fields)
		repeated = []rollback.Conflict{{Field: "price", Keys: []string{"repriced"}, IsRepeated: true}}
		assert.Equal(t, repeated, p.Conflicts)
	} else {
		assert.Equal(t, []rollback.FieldCount{{Field: "price", Keys: 5}}, p.Fields)
		assert.Equal(t, []rollback.Conflict{{Field: "price", Keys: []string{"repriced"}}}, p.Conflicts)
		assert.True(t, p.Changes[1].Merged)
		assert.True(t, p.Changes[1].Written.Before(p.Changes[1].Created), "the job wrote before the edit")
	}
	require.Equal(t, "edited", p.Changes[1].Key)
	assert.Equal(t, "price: 0 -> 9", text(p.Changes[1].Changes))

	s.edit(history, "late", record(0, 3), "corrected", record(5, 1), "new", record(0, 0))
	damaged := s.values("")
	var result preview
	require.Equal(t, http.StatusOK, s.confirm(p, p.Plan[:len(p.Plan)-1], &result, append(parameters, "at", fmt.Sprint(at))...))
	assert.Equal(t, map[string]string{
		"corrected": record(5, 1), "edited": record(9, 2), "late": record(9, 3), "new": record(0, 0),
		"plain": record(9, 1), "repriced": repriced, "unselected": record(0, 1),
	}, s.values(""))
	require.Len(t, result.Conflicts, 1+len(repeated))
	assert.Subset(t, result.Conflicts, repeated)
	assert.Contains(t, result.Conflicts[0].Keys, "corrected")

	require.Equal(t, http.StatusOK, s.apply(result.Undo.At, result.Undo.Plan, nil))
	assert.Equal(t, damaged, s.values(""))
}

func TestRollbackOfAFieldRejectsMistakes(t *testing.T) {
	t.Parallel()
	everywhere(t, func(t *testing.T, newSite siteFunc) {
		s := newSite(t, func(db *kv.DB) { bucket(t, db, "shop", 5, "a", record(9, 1), "a", record(0, 1)) })
		for _, c := range []struct{ method, field, want string }{
			{"GET", "prize", "prize, which no selected key has\nFields that differ: price 1 key"},
			{"GET", "price.", "is no field"},
			{"GET", "", "is no field"},
			{"POST", "price", "The revision of the preview is missing."},
		} {
			var f failure
			assert.Equal(t, http.StatusBadRequest, s.ask(c.method, "back", "", &f, "bucket", "shop", "at", "1", "field", c.field))
			assert.Contains(t, f.Error, c.want)
		}
		p := s.preview(1, "field", "price")
		assert.Equal(t, http.StatusBadRequest, s.confirm(p, p.Plan, nil, "at", "1", "field", "price", "field", "prize"))
		assert.Equal(t, record(0, 1), s.values("")["a"])
	})
}

func TestRollbackWritesNoFieldOfAReplacedBackup(t *testing.T) {
	t.Parallel()
	file := filepath.Join(t.TempDir(), "backup.tar")
	shown, unseen := archiveOf(t, "a", record(9, 1)), archiveOf(t, "a", record(8, 1))
	require.NoError(t, os.WriteFile(file, shown, 0o600))
	s := newSite(t, func(db *kv.DB) { bucket(t, db, "shop", 5, "a", record(0, 1)) })
	s.useBackup(file, nil)
	parameters := []string{"backup", "", "field", "price"}
	p := s.preview(0, parameters...)
	require.NoError(t, os.WriteFile(file, unseen, 0o600))
	assert.Equal(t, http.StatusConflict, s.confirm(p, p.Plan, nil, parameters...))
	assert.Equal(t, record(0, 1), s.values("")["a"])

	require.NoError(t, os.WriteFile(file, shown, 0o600))
	assert.Equal(t, http.StatusOK, s.confirm(p, p.Plan, nil, parameters...))
	assert.Equal(t, record(9, 1), s.values("")["a"])
}

func TestPreviewOffersTheMostFrequentFields(t *testing.T) {
	t.Parallel()
	s := newSite(t, func(db *kv.DB) {
		const keys = 25
		for i := range keys {
			bucket(t, db, "shop", 5, fmt.Sprint(i), `{"price":9}`)
		}
		for i := range keys {
			bucket(t, db, "shop", 5, fmt.Sprint(i), fmt.Sprintf(`{"price":0,"f%d":1}`, i))
		}
	})
	p := s.preview(25)
	assert.Equal(t, rollback.FieldCount{Field: "price", Keys: 25}, p.Fields[0])
	assert.Equal(t, 26, len(p.Fields)+p.MoreFields)
	assert.Positive(t, p.MoreFields)
	assert.Empty(t, s.preview(0).Fields, "new keys have no field to restore")
}
