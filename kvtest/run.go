package kvtest

import (
	"embed"
	"errors"
	"fmt"
	"io/fs"
	"path"
	"strings"
	"testing"
	"testing/synctest"
)

//go:embed spec/*.txt
var spec embed.FS

// Specification returns the scripts that specify how a bucket behaves, by the name of their file in
// the directory spec.
func Specification() map[string][]Script {
	names, err := fs.Glob(spec, "spec/*.txt")
	if err != nil {
		panic(err)
	}
	files := map[string][]Script{}
	for _, name := range names {
		text, err := spec.ReadFile(name)
		if err != nil {
			panic(err)
		}
		scripts, err := ParseScripts(string(text))
		if err != nil {
			panic(fmt.Sprintf("%s: %v", name, err))
		}
		files[strings.TrimSuffix(path.Base(name), ".txt")] = scripts
	}
	return files
}

// Run runs each script of the specification on a new Place, and compares the results. Every script
// is a subtest in a testing/synctest bubble, in which open is called too.
//
// If the Place answers "unsupported", the rest of the script is skipped. See also [Skipper].
func Run(t *testing.T, open func(t testing.TB) Place) {
	t.Helper()
	forEachScript(t, func(t *testing.T, s Script) {
		var err error
		synctest.Test(t, func(t *testing.T) { err = testUnlessSkipped(s, open(t)) })
		report(t, err) // outside the bubble, so that it can skip the subtest
	})
}

// timingRetries is how often RunInRealTime retries a failed script that sleeps, because a loaded
// machine misses deadlines.
const timingRetries = 2

// RunInRealTime is like Run, for implementations that do not work in a bubble, for example because
// they use the network. The scripts run in parallel. Some sleep for days, so the Place should
// answer "unsupported" to a sleep that is too long for it.
func RunInRealTime(t *testing.T, open func(t testing.TB) Place) {
	t.Helper()
	forEachScript(t, func(t *testing.T, s Script) {
		t.Parallel()
		err := testUnlessSkipped(s, open(t))
		for range timingRetries {
			failed := err != nil && !errors.Is(err, errors.ErrUnsupported)
			if !failed || !s.sleeps() {
				break
			}
			err = testUnlessSkipped(s, open(t))
		}
		report(t, err)
	})
}

// forEachScript runs test as a subtest for each script of the specification.
func forEachScript(t *testing.T, test func(t *testing.T, s Script)) {
	for file, scripts := range Specification() {
		for _, s := range scripts {
			t.Run(file+"/"+s.Name, func(t *testing.T) { test(t, s) })
		}
	}
}

// testUnlessSkipped is like [Script.Test], but respects a [Skipper].
func testUnlessSkipped(s Script, p Place) error {
	if p, ok := p.(Skipper); ok && p.Skip(s) {
		return fmt.Errorf("%w: the place has other rules", errors.ErrUnsupported)
	}
	return s.Test(p)
}

// report skips or fails the test, depending on the result of a script.
func report(t *testing.T, err error) {
	t.Helper()
	switch {
	case errors.Is(err, errors.ErrUnsupported):
		t.Skip(err)
	case err != nil:
		t.Fatal(err)
	}
}
