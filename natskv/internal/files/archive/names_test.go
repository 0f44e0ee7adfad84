package archive

import (
	"encoding/json"
	"testing"

	"github.com/stretchr/testify/require"
)

// Released backups contain these names.
func TestStoredNamesInJSON(t *testing.T) {
	const stored = `{"revkv_doubts": {"expired_markers": 1, "evicted": 2}}`
	var decoded Notes
	require.NoError(t, json.Unmarshal([]byte(stored), &decoded))
	encoded, err := json.Marshal(decoded)
	require.NoError(t, err)
	require.JSONEq(t, stored, string(encoded))
}
