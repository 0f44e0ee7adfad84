package filestore_test

import (
	"os"
	"reflect"
	"regexp"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/internal/disk"
	"github.com/revkv/kv/store/filestore"
)

func TestDocumentedConstantsAreThoseInEffect(t *testing.T) {
	assert.Equal(t, disk.DefaultSegmentSize, filestore.DefaultSegmentSize)
	assert.Equal(t, disk.MinSegmentSize, filestore.MinSegmentSize)
	assert.Equal(t, disk.MaxSegmentSize, filestore.MaxSegmentSize)
	assert.Equal(t, disk.DefaultGarbage, filestore.DefaultGarbage)
}

// Other tests check the effect of each option, and this one notices a new option that is not passed
// on. It reads the source of the conversion, because a test inside the package would make package kv
// and the database compile again for the external tests.
func TestEveryOptionReachesTheImplementation(t *testing.T) {
	source, err := os.ReadFile("options.go")
	require.NoError(t, err)
	for field := range reflect.TypeFor[filestore.Options]().Fields() {
		assignment := regexp.MustCompile(`(?m)^\t+` + field.Name + `: .*\bo\.` + field.Name + `\b`)
		assert.True(t, assignment.Match(source), "Options.disk omits %s", field.Name)
	}
}
