package database

import (
	"encoding/json"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/internal/database/catalog"
)

// Released directories contain these names.
func TestStoredNamesInJSON(t *testing.T) {
	const stored = `{"importing": true, "created": 1, "copied": true, "source": "AQ==", "stored": "s",
		"doubts": {"markers": 2, "evicted": 3, "ends": true},
		"trimmed": {"depth": [4], "oldest": [5], "gone": 6, "gone_at": 7, "intact": 8, "kept": 9,
			"none_expired": true, "no_deadlines_up_to": 10, "deadlines_trimmed_up_to": 11}}`
	var decoded catalog.Meta
	require.NoError(t, json.Unmarshal([]byte(stored), &decoded))
	encoded, err := json.Marshal(decoded)
	require.NoError(t, err)
	require.JSONEq(t, stored, string(encoded))
}
