package load

import (
	"encoding/json"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestRevisionHasTheTimesThatImportReads(t *testing.T) {
	f := &File{Format: KV, Revisions: true}
	for _, text := range []string{
		"2026-01-02T00:00:00.000Z", "2026-01-02 02:00:00+02:00", "2026-01-02T00:00:00",
		"2026-01-02 00:00:00", "2026-01-02 00:00", "2026-01-02",
	} {
		r, err := f.readRevision(1, map[string]any{"deadline": text})
		require.NoError(t, err)
		require.Equal(t, time.Date(2026, 1, 2, 0, 0, 0, 0, time.UTC), r.Deadline.UTC(), text)
	}
}

func TestInvalidRevisionIsAnErrorOnlyForEdits(t *testing.T) {
	plain := &File{Format: KV}
	edits := &File{Format: KV, Revisions: true}
	for name, value := range map[string]any{
		"revision": json.Number("-1"), "created": "", "deadline": "soon", "expires": true, "headers": "a",
	} {
		_, err := plain.readRevision(1, map[string]any{name: value})
		require.NoError(t, err)
		_, err = edits.readRevision(1, map[string]any{name: value})
		require.ErrorContains(t, err, quote(name))
	}
}
