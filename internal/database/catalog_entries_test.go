package database

import (
	"errors"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/internal/database/catalog"
	"github.com/revkv/kv/store"
)

type decodedEntry struct {
	Bucket string `json:"bucket"`
	catalog.Meta
}

func TestDecodeUnwrapsGuards(t *testing.T) {
	for text, e := range map[string]decodedEntry{
		`{"bucket":"b","created":7}`: {"b", catalog.Meta{Created: 7}},
		`{"bucket":"b (which needs a later release)","ttl":-1,"later":{"bucket":"b","source":""}}`:    {"b", catalog.Meta{Source: &[]byte{}}},
		`{"bucket":"b (which needs a later release)","ttl":-1,"later":{"bucket":"b","stored":"b-1"}}`: {"b", catalog.Meta{Stored: "b-1"}},
	} {
		var decoded decodedEntry
		require.NoError(t, catalog.Decode([]byte(text), &decoded))
		require.Equal(t, e, decoded)
	}
}

func TestOnlyTheNewestCompleteBucketOfANameSurvives(t *testing.T) {
	stored := []store.Bucket{
		{Name: "old", Config: []byte(`{"bucket":"b","created":1}`)},
		{Name: "new", Config: []byte(`{"bucket":"b","created":3}`)},
		{Name: "middle", Config: []byte(`{"bucket":"b","created":2}`)},
		{Name: "hidden", Config: []byte(`{"bucket":"b","created":4,"importing":true}`)},
		{Name: "invalid", Config: []byte(`{"bucket":"b","created":5,"invalid":true}`)},
		{Name: "other", Config: []byte(`{"bucket":"c","created":1}`)},
	}
	catalog.MarkReplaced(stored, func(data []byte) error {
		if strings.Contains(string(data), "invalid") {
			return errors.New("invalid")
		}
		return nil
	})
	var left []string
	for _, b := range stored {
		if !catalog.IsIncomplete(b.Config) {
			left = append(left, b.Name)
		}
	}
	require.Equal(t, []string{"new", "invalid", "other"}, left)
}
