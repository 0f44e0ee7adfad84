package position

import (
	"encoding/json"
	"testing"

	"github.com/stretchr/testify/require"
)

// Released directories contain these names.
func TestStoredNamesInJSON(t *testing.T) {
	const stored = `{"lines": [{"name": "a", "from": 1}], "floor": 2, "open": true, "synced": true,
		"erasing": {"lines": [{"name": "b", "from": 3}]}}`
	var decoded savedPositions
	require.NoError(t, json.Unmarshal([]byte(stored), &decoded))
	encoded, err := json.Marshal(decoded)
	require.NoError(t, err)
	require.JSONEq(t, stored, string(encoded))
}
