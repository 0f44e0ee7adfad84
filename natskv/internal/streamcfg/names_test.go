package streamcfg

import (
	"encoding/json"
	"testing"

	"github.com/stretchr/testify/require"
)

// Released directories contain these names.
func TestStoredNamesInJSON(t *testing.T) {
	const stored = `{"allow_msg_ttl": true, "no_direct": true, "discard_old": true, "no_rollup": true,
		"no_dots": true, "allow_delete": true, "allow_atomic": true, "deny_purge": true, "duplicates": 1}`
	var decoded Settings
	require.NoError(t, json.Unmarshal([]byte(stored), &decoded))
	encoded, err := json.Marshal(decoded)
	require.NoError(t, err)
	require.JSONEq(t, stored, string(encoded))
}
