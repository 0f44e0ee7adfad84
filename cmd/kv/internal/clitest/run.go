// Package clitest has what the tests of several commands share: running a command line, and
// directories, servers and clusters to run it on. TestMain must call [Main], usually with the
// program of package allcommands.
package clitest

import (
	"bufio"
	"bytes"
	"context"
	"crypto/rand"
	"flag"
	"log"
	"maps"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/rogpeppe/go-internal/testscript"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/cmd/kv/internal/dispatch"
	"github.com/revkv/kv/cmd/kv/internal/ui"
)

// underTest is set before the first test starts.
var underTest dispatch.Program

// Helpers are programs that a test can start by their names. Add them before Main is called.
var Helpers = map[string]func(){}

// Main runs the tests of a package with a program, which they can also start as the process "kv".
func Main(m *testing.M, program dispatch.Program) {
	underTest = program
	processes := map[string]func(){"kv": program.Main}
	maps.Copy(processes, Helpers)
	_ = flag.Set("test.parallel", "16") // the tests mostly wait for renewals and timeouts
	testscript.Main(withTemporaryState{m}, processes)
}

// Use lets the tests of a package run a program in their own process. Unlike Main, it does not raise
// their parallelism. Call it before the first test starts.
func Use(program dispatch.Program) { underTest = program }

// withTemporaryState keeps the commands of the tests out of the state directory of the user.
type withTemporaryState struct{ *testing.M }

func (m withTemporaryState) Run() int {
	dir, err := os.MkdirTemp("", "kv-state-*")
	if err == nil {
		defer os.RemoveAll(dir)
		err = os.Setenv("XDG_STATE_HOME", dir)
	}
	if err != nil {
		log.Print(err)
		return 1
	}
	return m.M.Run()
}

// A Result is the exit status and the output of a command line.
type Result struct {
	Status   int
	Out, Err string
}

// Run runs a command line in this process, and returns its exit status.
func Run(ctx context.Context, args []string, screen *ui.Screen) int {
	return underTest.Run(ctx, args, screen)
}

// RunIn runs a command line in this process with a directory and standard input.
func RunIn(t *testing.T, dir, in string, args ...string) Result {
	t.Helper()
	var out, err bytes.Buffer
	screen := &ui.Screen{In: strings.NewReader(in), Out: bufio.NewWriter(&out), Err: &err}
	status := Run(t.Context(), append([]string{"--dir", dir}, args...), screen)
	return Result{Status: status, Out: out.String(), Err: err.String()}
}

// Done runs a command line that has to succeed.
func Done(t *testing.T, dir, in string, args ...string) string {
	t.Helper()
	r := RunIn(t, dir, in, args...)
	require.Zero(t, r.Status, "%q: %s", args, r.Err)
	return r.Out
}

// RunOn runs a command line with a server.
func RunOn(t *testing.T, url, in string, args ...string) Result {
	t.Helper()
	var out, err bytes.Buffer
	screen := &ui.Screen{In: strings.NewReader(in), Out: bufio.NewWriter(&out), Err: &err}
	status := Run(t.Context(), append([]string{"--server", url}, args...), screen)
	return Result{Status: status, Out: out.String(), Err: err.String()}
}

// MustRunOn runs command lines that have to succeed on a server.
func MustRunOn(t *testing.T, url string, lines ...string) {
	t.Helper()
	for _, line := range lines {
		r := RunOn(t, url, "", strings.Fields(line)...)
		require.Zero(t, r.Status, "%s: %s", line, r.Err)
	}
}

// RunWith runs the words of a command line with some flags.
func RunWith(t *testing.T, flags []string, line string) Result {
	t.Helper()
	var out, err bytes.Buffer
	screen := &ui.Screen{In: strings.NewReader(""), Out: bufio.NewWriter(&out), Err: &err}
	status := Run(t.Context(), slices.Concat(strings.Fields(line), flags), screen)
	return Result{Status: status, Out: out.String(), Err: err.String()}
}

// Succeeded checks that a command has succeeded.
func Succeeded(t *testing.T, r Result) Result {
	t.Helper()
	require.Zero(t, r.Status, r.Err)
	return r
}

// RequireWorks runs commands that cover every way in which kv talks to a server.
func RequireWorks(t *testing.T, flags ...string) {
	t.Helper()
	// A nats-server can keep the messages of a name that is deleted twice in quick succession.
	unique := strings.NewReplacer("B", rand.Text())
	for _, step := range []struct{ line, want string }{
		{"add B --history 5", "History Kept: 5"},
		{"put B color red", "red"},
		{"put B color blue", "blue"},
		{"get B color --raw", "blue"},
		{"keys B", "color"},
		{"watch B --history --once", "PUT B > color: red"},
		{"get B color --at 1 --raw", "red"},
		{"undo B color", "red"},
		{"rm B color -f", ""},
		{"compact B -f", ""},
		{"del B -f", ""},
	} {
		r := RunWith(t, flags, unique.Replace(step.line))
		require.Zero(t, r.Status, "%s: %s", step.line, r.Err)
		require.Contains(t, r.Out, unique.Replace(step.want), step.line)
	}
}

// RequireFails checks that an error names its cause, and reveals no secret.
func RequireFails(t *testing.T, cause string, flags ...string) {
	t.Helper()
	r := RunWith(t, flags, "ls")
	require.NotZero(t, r.Status)
	require.Contains(t, r.Err, cause)
	require.NotContains(t, r.Err, "starts a server")
	require.NotContains(t, r.Err, "secret")
}
