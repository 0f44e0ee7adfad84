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

// Specification returns the scripts of each file in the directory spec. They say how a bucket
// behaves.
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
	run(t, func(t *testing.T, s Script) {
		var err error
		synctest.Test(t, func(t *testing.T) { err = test(s, open(t)) })
		report(t, err) // outside, where it can skip the subtest
	})
}

// RunInRealTime is like Run, for implementations that do not work in a bubble, for example because
// they use the network. The scripts run in parallel. Some sleep for days, so the Place should
// answer "unsupported" to a sleep that is too long for it.
func RunInRealTime(t *testing.T, open func(t testing.TB) Place) {
	t.Helper()
	run(t, func(t *testing.T, s Script) {
		t.Parallel()
		err := test(s, open(t))
		for range 2 {
			if err != nil && !errors.Is(err, errors.ErrUnsupported) && s.sleeps() {
				err = test(s, open(t)) // a busy machine misses deadlines
			}
		}
		report(t, err)
	})
}

func run(t *testing.T, test func(t *testing.T, s Script)) {
	for file, scripts := range Specification() {
		for _, s := range scripts {
			t.Run(file+"/"+s.Name, func(t *testing.T) { test(t, s) })
		}
	}
}

// test is Test, but respects a Skipper.
func test(s Script, p Place) error {
	if p, ok := p.(Skipper); ok && p.Skip(s) {
		return fmt.Errorf("%w: the place has other rules", errors.ErrUnsupported)
	}
	return s.Test(p)
}

func report(t *testing.T, err error) {
	t.Helper()
	switch {
	case errors.Is(err, errors.ErrUnsupported):
		t.Skip(err)
	case err != nil:
		t.Fatal(err)
	}
}
