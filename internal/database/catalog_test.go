package database

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/internal/database/catalog"
)

// Directories of earlier releases hold these names.
func TestCatalogEntryKeepsItsFormat(t *testing.T) {
	const stored = `{"bucket":"a","description":"d","history":3,"max_value_size":4,"max_bytes":5,"ttl":6000000000,` +
		`"limit_marker_ttl":7000000000,"delete_marker_ttl":8000000000,"metadata":{"k":"v"},"evict":true,` +
		`"compression":true,"created":9,"copied":true}`
	want := catalogEntry{
		Config{
			Bucket: "a", Description: "d", History: 3, MaxValueSize: 4, MaxBytes: 5, TTL: 6 * time.Second,
			LimitMarkerTTL: 7 * time.Second, DeleteMarkerTTL: 8 * time.Second,
			Metadata: map[string]string{"k": "v"}, Evict: true, Compression: true,
		},
		catalog.Meta{Created: 9, Copied: true},
	}
	entry, err := decodeEntry(testRules{}, []byte(stored))
	require.NoError(t, err)
	require.Equal(t, want, entry)
	encoded, err := entry.encode()
	require.NoError(t, err)
	require.Equal(t, stored, string(encoded))
}

func TestCatalogEntryMustBelongToItsBucket(t *testing.T) {
	check := func(bucket, entry string) error { return CheckCatalogEntry(testRules{}, bucket, []byte(entry)) }
	require.NoError(t, check("a", `{"bucket":"a"}`))
	require.NoError(t, check("a-1", `{"bucket":"a","stored":"a-1"}`))
	require.ErrorIs(t, check("b", `{"bucket":"a"}`), ErrInvalidConfig)
	require.ErrorIs(t, check("a b", `{"bucket":"a b"}`), errInvalidName)
	require.ErrorContains(t, check("a", `{"bucket":`), "config of a bucket")
}

func TestReplacementOfALostCatalogEntry(t *testing.T) {
	for earlier, history := range map[string]uint8{
		`{"bucket":"a","history":3,"importing":true,"trimmed":{}}`: 3,
		`unreadable`: MaxHistory,
	} {
		entry, err := decodeEntry(testRules{}, DefaultCatalogEntry(testRules{}, "a", []byte(earlier)))
		require.NoError(t, err)
		require.Equal(t, catalogEntry{Bucket: "a", History: history}, entry)
	}
}
