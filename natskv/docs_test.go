package natskv_test

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// readPage returns a page of the manual, which is outside of this module.
func readPage(t *testing.T, name string) string {
	t.Helper()
	if _, err := os.Stat("../docs"); errors.Is(err, fs.ErrNotExist) {
		t.Skip("the module is not in its repository")
	}
	return readFile(t, filepath.Join("../docs", name))
}

func readFile(t *testing.T, name string) string {
	t.Helper()
	text, err := os.ReadFile(name)
	require.NoError(t, err)
	return strings.ReplaceAll(string(text), "\r\n", "\n")
}

// The manual names only tests that exist.
func TestManualNamesTests(t *testing.T) {
	var tests string
	for _, pattern := range []string{"*_test.go", "natstest/*_test.go", "internal/*/*_test.go"} {
		files, err := filepath.Glob(pattern)
		require.NoError(t, err)
		for _, name := range files {
			tests += readFile(t, name)
		}
	}
	_, section, _ := strings.Cut(readPage(t, "../CONTRIBUTING.md"), "\n### Compatibility with NATS\n")
	section, _, found := strings.Cut(section, "\n#")
	require.True(t, found)
	named := regexp.MustCompile("`(Test\\w+)`").FindAllStringSubmatch(readPage(t, "natskv.md")+section, -1)
	require.NotEmpty(t, named)
	for _, name := range named {
		assert.True(t, strings.Contains(tests, "\nfunc "+name[1]+"("), "there is no %s", name[1])
	}
}

// The manual has a table row for every method, option and configuration field of the client.
func TestManualIsComplete(t *testing.T) {
	text := readPage(t, "natskv.md")
	for _, want := range slices.Concat(
		methods[jetstream.KeyValueManager](), methods[jetstream.KeyValue](), methods[jetstream.KeyWatcher](),
		methods[jetstream.KeyLister](), methods[jetstream.KeyValueEntry](), methods[jetstream.KeyValueStatus](),
		fields[jetstream.KeyValueConfig](),
		[]string{ // TestOptionsOfTheClient checks that these are all
			"IncludeHistory", "UpdatesOnly", "IgnoreDeletes", "MetaOnly", "ResumeFromRevision", "KeyTTL", "LastRevision", "PurgeTTL",
			"DeleteMarkersOlderThan",
		},
	) {
		row := regexp.MustCompile("(?m)^\\|[^|]*`" + want + "`[^|]*\\|")
		assert.True(t, row.MatchString(text), "no table has a row for %s", want)
	}
}

func methods[T any]() (names []string) {
	i := reflect.TypeFor[T]()
	for m := range i.NumMethod() {
		names = append(names, i.Method(m).Name)
	}
	return names
}

func fields[T any]() (names []string) {
	s := reflect.TypeFor[T]()
	for f := range s.NumField() {
		names = append(names, s.Field(f).Name)
	}
	return names
}
