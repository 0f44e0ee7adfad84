package keys

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
)

// Text whose lines end as on Windows is text.
func TestDiffOfWindowsText(t *testing.T) {
	before, after := kv.Entry{Key: "k", Revision: 1, Value: []byte("a\r\nb\r\n")}, kv.Entry{Key: "k", Revision: 2, Value: []byte("a\r\nc\r\n")}
	require.Equal(t, "--- k revision 1\n+++ k revision 2\n@@ -1,2 +1,2 @@\n a\r\n-b\r\n+c\r\n", textDiff(before, after))
}
