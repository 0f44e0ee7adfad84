package main

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"runtime"
	"strconv"
	"strings"
	"testing"

	"github.com/rogpeppe/go-internal/diff"
	"github.com/rogpeppe/go-internal/testscript"

	"github.com/revkv/kv/cmd/kv/internal/clitest"
)

// TestMain makes this program and some helpers available to scripts.
func TestMain(m *testing.M) {
	maps.Copy(clitest.Helpers, helpers)
	clitest.Main(m, program)
}

var helpers = map[string]func(){
	"owner":  ownerMain,
	"tell":   tellMain,
	"pester": pesterMain,
	"until":  untilMain,

	"documented": documentedMain,
}

// TestScript runs a script for each command, and some others.
func TestScript(t *testing.T) {
	t.Parallel()
	testscript.Run(t, scriptParams())
}

func scriptParams() testscript.Params {
	return testscript.Params{
		Dir:                 "testdata/script",
		RequireUniqueNames:  true,
		RequireExplicitExec: false,
		Setup: func(env *testscript.Env) error {
			env.Setenv("KV_DIR", env.WorkDir+"/buckets")
			env.Setenv("TZ", "America/New_York")
			env.Setenv("GORACE", "atexit_sleep_ms=0") // with the race detector each process would take a second longer
			return nil
		},
		Condition: func(cond string) (bool, error) {
			if cond == "tty" {
				return runtime.GOOS == "linux" || runtime.GOOS == "darwin", nil
			}
			return false, fmt.Errorf("unknown condition %s", cond)
		},
		Cmds: map[string]func(*testscript.TestScript, bool, []string){
			"same":     same,
			"snapshot": snapshot,
			"flip":     flipByte,
			"await":    awaitFile,
			"status":   exitStatus,
		},
	}
}

// same is the command "same file want" of scripts. It compares two files except for times and the
// directory.
func same(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) != 2 {
		ts.Fatalf("usage: same file want")
	}
	mask := func(name string) string {
		text := clitest.Times.ReplaceAllStringFunc(clitest.WithNarrowTimes(ts.ReadFile(name)), func(at string) string {
			return strings.Repeat("t", min(len(at), len("2006-01-02 15:04:05")))
		})
		return strings.ReplaceAll(strings.ReplaceAll(text, ts.Getenv("WORK"), "$WORK"), `\`, "/")
	}
	got, want := mask(args[0]), mask(args[1])
	if got != want {
		ts.Fatalf("%s", diff.Diff(args[1], []byte(want), args[0], []byte(got)))
	}
}

// snapshot is the command "snapshot file" of scripts. It describes KV_DIR in a file.
func snapshot(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) != 1 {
		ts.Fatalf("usage: snapshot file")
	}
	text, err := clitest.DirectoryText(ts.Getenv("KV_DIR"))
	ts.Check(err)
	ts.Check(os.WriteFile(ts.MkAbs(args[0]), []byte(text), 0o666))
}

// exitStatus is the command "status number program argument..." of scripts.
func exitStatus(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) < 2 {
		ts.Fatalf("usage: status number program argument...")
	}
	err := ts.Exec(args[1], args[2:]...)
	if failed, ok := errors.AsType[*exec.ExitError](err); !ok || strconv.Itoa(failed.ExitCode()) != args[0] {
		ts.Fatalf("%q: %v, want exit status %s", args[1:], err, args[0])
	}
}
