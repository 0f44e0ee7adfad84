package keys

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/revkv/kv/cmd/kv/internal/clitest"
	"github.com/revkv/kv/internal/disk/format"
)

func TestRollbackRefusesKeysWhosePurgesAreForgotten(t *testing.T) {
	dir, archive := t.TempDir(), filepath.Join(t.TempDir(), "good.tar")
	run := func(stdin string, args ...string) string { return clitest.Done(t, dir, stdin, args...) }
	var tokens strings.Builder
	tokens.WriteString("key,value\n")
	for i := range format.MaxPurges + 1 {
		fmt.Fprintf(&tokens, "token.%d,x\n", i)
	}
	run("", "add", "b")
	run("", "put", "b", "price", "good")
	run("", "backup", archive)
	run("", "put", "b", "price", "bad")
	run("", "put", "b", "new", "bad")
	run(tokens.String(), "load", "b", "-", "--format", "csv")
	run("", "purge", "b", "token.>", "--force")
	run(tokens.String(), "load", "b", "-", "--format", "csv")
	run("", "compact", "b", "--force")

	revert := []string{"revert", "b", "*", "--from", archive, "--force"}
	refused := clitest.RunIn(t, dir, "", revert...)
	assert.Equal(t, 1, refused.Status)
	assert.Contains(t, refused.Err, "1 key may have been purged: price\nNothing was changed.")
	assert.Equal(t, "new\nprice\n", run("", "ls", "b", "*"))

	run("", append(revert, "--partial")...)
	assert.Equal(t, "price\n", run("", "ls", "b", "*"))
	run("", append(revert, "--purged")...)
	assert.Equal(t, "good", run("", "get", "b", "price", "--raw"))
}
