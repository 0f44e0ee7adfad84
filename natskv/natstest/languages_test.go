package natstest

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/internal/testkit/testsize"
)

// Clients in other languages use buckets as on a server. Their packages are installed for the test.
// If that fails, for example without a network, the test is skipped.
func TestLanguages(t *testing.T) {
	testsize.SkipUnlessFull(t)
	for name, install := range map[string]func(t *testing.T, dir string) (program []string){
		"JavaScript": func(t *testing.T, dir string) []string {
			return javaScript(t, dir, "bucket.js")
		},
		"older JavaScript": func(t *testing.T, dir string) []string {
			return javaScript(t, dir, "older.js")
		},
		"C": func(t *testing.T, dir string) []string {
			needs(t, dir, "sh", "-c", unpackForC)
			program, lib := filepath.Join(dir, "bucket"), filepath.Join(dir, "lib")
			cmd := exec.CommandContext(t.Context(), "cc", "-Wall", "-Wextra", "-Werror", "-I", filepath.Join(dir, "usr/include"),
				"-o", program, "testdata/c/bucket.c", "-L", lib, "-lnats", "-Wl,--disable-new-dtags,-rpath,"+lib)
			out, err := cmd.CombinedOutput()
			require.NoError(t, err, "%s", out)
			return []string{program}
		},
		"Python": func(t *testing.T, dir string) []string {
			return python(t, dir, "established.py", "nats-py==2.17.0")
		},
		"newer Python": func(t *testing.T, dir string) []string {
			return python(t, dir, "newer.py", "nats-core[nkeys]==0.3.0", "nats-jetstream==0.3.0", "nats-key-value==0.1.0")
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			dir, err := os.MkdirTemp("", "client")
			require.NoError(t, err)
			t.Cleanup(func() { _ = os.RemoveAll(dir) }) // an installation that took too long may still write there
			program := install(t, dir)
			for where, start := range sites {
				t.Run(where, func(t *testing.T) {
					t.Parallel()
					runProgram(t, start, program)
				})
			}
		})
	}
}

// javaScript returns a program that runs beside the packages that it needs.
func javaScript(t *testing.T, dir, program string) []string {
	require.NoError(t, os.CopyFS(dir, os.DirFS("testdata/javascript")))
	needs(t, dir, "npm", "install", "--ignore-scripts", "--no-audit", "--no-fund", "--no-package-lock", "--silent")
	return []string{"node", filepath.Join(dir, program)}
}

// unpackForC gets the client for C from Debian's packages, without installing them.
const unpackForC = `set -e
apt-get download libnats-dev libprotobuf-c1 $(apt-cache depends libnats-dev | sed -n 's/.*Depends: //p')
for package in *.deb; do dpkg-deb -x "$package" .; done
mkdir lib
cp -P usr/lib/*/*.so* lib`

// python returns a program that runs in a virtual environment with these packages.
func python(t *testing.T, dir, program string, packages ...string) []string {
	bin := filepath.Join(dir, "bin", "python3")
	needs(t, dir, "python3", "-m", "venv", "--without-pip", ".")
	needs(t, dir, "python3", append([]string{
		"-m", "pip", "--python", bin, "install", "--quiet", "--disable-pip-version-check", "--retries", "0", "--timeout", "20",
	}, packages...)...)
	return []string{bin, filepath.Join("testdata/python", program)}
}

// needs runs a command without which the test is impossible, for two minutes at most.
func needs(t *testing.T, dir, name string, args ...string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	cmd := exec.CommandContext(ctx, name, args...)
	cmd.WaitDelay = time.Second // for programs that it has started
	cmd.Dir = dir
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Skipf("cannot install the client: %v: %.500s", err, out)
	}
}

// runProgram runs a program with a new server, which it can have restarted. The programs raise the
// timeouts of their clients to a minute, because a busy machine can exceed the defaults.
func runProgram(t *testing.T, start site, program []string) {
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	defer cancel()
	dir := t.TempDir()
	port, stop := start(t, dir, 0)
	defer func() { stop() }()
	cmd := exec.CommandContext(ctx, program[0], append(program[1:len(program):len(program)], fmt.Sprint("nats://127.0.0.1:", port))...)
	cmd.Stderr = t.Output()
	in, err := cmd.StdinPipe()
	require.NoError(t, err)
	out, err := cmd.StdoutPipe()
	require.NoError(t, err)
	require.NoError(t, cmd.Start())
	for lines := bufio.NewScanner(out); lines.Scan(); {
		require.Equal(t, "restart", lines.Text())
		stop()
		_, stop = start(t, dir, port)
		_, _ = io.WriteString(in, "done\n") // the program may have ended
	}
	require.NoError(t, cmd.Wait())
}
