package engine

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestPackageCommentNamesEveryFile(t *testing.T) {
	comment, err := os.ReadFile("doc.go")
	require.NoError(t, err)
	named := regexp.MustCompile(`\w+\.go\b`).FindAllString(string(comment), -1)
	files, err := filepath.Glob("*.go")
	require.NoError(t, err)
	for _, file := range files {
		if file != "doc.go" && !strings.HasSuffix(file, "_test.go") {
			assert.True(t, slices.Contains(named, file), "doc.go omits %s", file)
		}
	}
}
