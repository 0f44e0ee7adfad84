package main

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/cmd/kv/internal/clitest"
)

// Times differ from run to run, and so does their width: see internal/commands/keys/created.go.

// masked returns a text without times.
func masked(text string) string {
	return clitest.Times.ReplaceAllString(clitest.WithNarrowTimes(text), "time")
}

func TestWithNarrowTimes(t *testing.T) {
	const wide = `
╭─────────────────────────────────────────────╮
│                   History                   │
├─────┬───────────────────────────────┬───────┤
│ Key │ Created                       │ Value │
├─────┼───────────────────────────────┼───────┤
│ a   │ 2026-11-22 17:08:25.000000001 │ one   │
│     │                               │ two   │
│ a   │ 2026-11-22 17:08:25           │       │
╰─────┴───────────────────────────────┴───────╯
Revision  Created                        Op      Key: Value
       2  2026-11-22 17:08:25.000000001  PUT     a: 1
       3  2026-11-22 17:08:25            DELETE  a
`
	const narrow = `
╭───────────────────────────────────╮
│              History              │
├─────┬─────────────────────┬───────┤
│ Key │ Created             │ Value │
├─────┼─────────────────────┼───────┤
│ a   │ 2026-11-22 17:08:25 │ one   │
│     │                     │ two   │
│ a   │ 2026-11-22 17:08:25 │       │
╰─────┴─────────────────────┴───────╯
Revision  Created              Op      Key: Value
       2  2026-11-22 17:08:25  PUT     a: 1
       3  2026-11-22 17:08:25  DELETE  a
`
	require.Equal(t, narrow, clitest.WithNarrowTimes(wide))
	require.Equal(t, narrow, clitest.WithNarrowTimes(narrow))
	for _, misaligned := range []string{":25           │", ":25            DELETE", "History ", "one "} {
		text := strings.Replace(wide, misaligned, strings.Replace(misaligned, " ", "", 1), 1)
		require.NotEqual(t, narrow, clitest.WithNarrowTimes(text), misaligned)
	}
}
