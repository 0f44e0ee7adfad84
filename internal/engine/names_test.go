package engine

import (
	"encoding/json"
	"testing"

	"github.com/stretchr/testify/require"
)

// Released directories contain these names.
func TestStoredNamesInJSON(t *testing.T) {
	const stored = `[{"through": 1, "opened_at": 2}]`
	var decoded corrections
	require.NoError(t, json.Unmarshal([]byte(stored), &decoded))
	encoded, err := json.Marshal(decoded)
	require.NoError(t, err)
	require.JSONEq(t, stored, string(encoded))
}
