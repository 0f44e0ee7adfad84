package main

import (
	"encoding/json"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rogpeppe/go-internal/testscript"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/cmd/kv/internal/backend"
	"github.com/revkv/kv/cmd/kv/internal/cli"
	"github.com/revkv/kv/cmd/kv/internal/clitest"
	"github.com/revkv/kv/cmd/kv/internal/paths"
)

// These tests run the kv commands of all documents. TestSessions runs the console blocks. Every
// other command of a page has a line "$ command" in the script of that page, which prepares its
// input and checks its effect. The script of docs/cli.md is testdata/documents/docs-cli.txtar.
//
// Bash runs these lines, and "!" and "&" work as for other commands of a script. In them, kv is
// documentedMain, so no address of a document is dialled or listened on.

const (
	repository      = "../.."
	documentScripts = "testdata/documents"

	// envTestServer holds the address that replaces the servers of the documents.
	envTestServer = "TEST_SERVER"
	// documentedStore is the store of a server in the documents. testStore in the work directory
	// replaces it.
	documentedStore = "/var/lib/nats/jetstream"
	testStore       = "dead/jetstream"
	// kvFunction defines kv for a line. A script can set $WRAPPER to a program such as until.
	kvFunction = `set -o pipefail; kv() { exec $WRAPPER documented "$@"; }; `
)

var (
	fencedBlock  = regexp.MustCompile("(?ms)^ *```(\\w*)\n(.*?)^ *```$")
	codeSpan     = regexp.MustCompile("`([^`]+)`")
	shellComment = regexp.MustCompile(`\s+# .*`)
	// callsKV matches a line in which kv is a program, unlike in "nats kv ls".
	callsKV = regexp.MustCompile(`(^|[|(;&] *)(sudo |\w+=\S* )*kv +[a-z-]`)
	// commandName matches a mention such as "kv export --format", which has no arguments.
	commandName = regexp.MustCompile(`^(?:sudo )?kv ([a-z]+)((?: --[a-z-]+)*)$`)
	scriptLine  = regexp.MustCompile(`(?m)^(! )?\$ (.*?)( &\w*&?)?$`)
)

// documents returns the text of each Markdown file, by its path in the repository.
func documents(t *testing.T) map[string]string {
	t.Helper()
	if !paths.Exists(filepath.Join(repository, "docs")) {
		t.Skip("the module is not in its repository")
	}
	pages := map[string]string{}
	err := fs.WalkDir(os.DirFS(repository), ".", func(name string, d fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case slices.Contains([]string{".git", "testdata", "node_modules"}, d.Name()) && d.IsDir():
			return fs.SkipDir
		case strings.HasSuffix(name, ".md"):
			pages[name] = clitest.ReadText(t, filepath.Join(repository, name))
		}
		return nil
	})
	require.NoError(t, err)
	return pages
}

// commandsOf returns the kv commands of a page, except those of console blocks, and the mentions
// that only name a command.
func commandsOf(page string) (commands, names []string) {
	for _, block := range fencedBlock.FindAllStringSubmatch(page, -1) {
		if block[1] == "console" || block[1] == "go" {
			continue
		}
		for line := range strings.Lines(strings.ReplaceAll(block[2], "\\\n", "")) {
			line = strings.TrimSpace(shellComment.ReplaceAllString(line, ""))
			line = strings.TrimSuffix(strings.TrimPrefix(line, "$ "), " &")
			line = strings.TrimSuffix(line, " &&")
			if callsKV.MatchString(line) {
				commands = append(commands, line)
			}
		}
	}
	for _, span := range codeSpan.FindAllStringSubmatch(fencedBlock.ReplaceAllString(page, ""), -1) {
		code := strings.ReplaceAll(span[1], "\n", " ")
		if commandName.MatchString(code) {
			names = append(names, code)
		} else if callsKV.MatchString(code) {
			commands = append(commands, code)
		}
	}
	return commands, names
}

func TestCommandsOf(t *testing.T) {
	commands, names := commandsOf(strings.ReplaceAll(`Package ~kv~ has ~kv.Open~. Use ~kv get B
K~, ~nats kv ls~, ~sudo kv put~, ~kv ls --json~ or ~source <(kv completion bash)~.
~~~sh
go install ./cmd/kv
kv serve &   # a comment
consul kv export | kv load B
KV_DIR=data kv ls \
B
~~~
~~~console
$ kv add B
~~~
`, "~", "`"))
	assert.Equal(t, []string{
		"kv serve", "consul kv export | kv load B", "KV_DIR=data kv ls B", "kv get B K", "source <(kv completion bash)",
	}, commands)
	assert.Equal(t, []string{"sudo kv put", "kv ls --json"}, names)
}

// scriptOf returns the file of the script of a page.
func scriptOf(page string) string {
	return filepath.Join(documentScripts, strings.ReplaceAll(strings.TrimSuffix(page, ".md"), "/", "-")+".txtar")
}

// The script of a page has exactly the commands of that page.
func TestDocumentedCommandsHaveScripts(t *testing.T) {
	var scripts []string
	for page, text := range documents(t) {
		script := scriptOf(page)
		var scripted []string
		if paths.Exists(script) {
			scripts = append(scripts, script)
			actions, _, _ := strings.Cut(clitest.ReadText(t, script), "\n-- ") // its files follow
			for _, line := range scriptLine.FindAllStringSubmatch(actions, -1) {
				scripted = append(scripted, line[2])
			}
		}
		commands, _ := commandsOf(text)
		for _, command := range commands {
			assert.True(t, slices.Contains(scripted, command), "%s lacks a command of %s:\n$ %s", script, page, command)
		}
		for _, command := range scripted {
			assert.True(t, slices.Contains(commands, command), "%s has a command that %s lacks:\n$ %s", script, page, command)
		}
	}
	all, err := filepath.Glob(filepath.Join(documentScripts, "*"))
	require.NoError(t, err)
	assert.ElementsMatch(t, scripts, all, "every script has a page")
}

// The commands and flags that a page only names exist.
func TestDocumentedNamesExist(t *testing.T) {
	root := program.Tree()
	root.InitDefaultHelpCmd()
	root.InitDefaultCompletionCmd()
	for page, text := range documents(t) {
		_, names := commandsOf(text)
		for _, name := range names {
			parts := commandName.FindStringSubmatch(name)
			cmd, _, err := root.Find(parts[1:2])
			require.NoError(t, err, "%s: %s", page, name)
			require.NotSame(t, root, cmd, "%s: %s", page, name)
			for flag := range strings.FieldsSeq(parts[2]) {
				assert.NotNil(t, cmd.Flag(strings.TrimPrefix(flag, "--")), "%s: %s", page, name)
			}
		}
	}
}

func TestDocumentedCommands(t *testing.T) {
	t.Parallel()
	if _, err := exec.LookPath("bash"); err != nil || runtime.GOOS == "windows" {
		t.Skip("the commands need bash on Unix")
	}
	for page := range documents(t) {
		if script := scriptOf(page); paths.Exists(script) {
			t.Run(filepath.Base(script), func(t *testing.T) { runDocumentScript(t, script) })
		}
	}
}

// runDocumentScript runs a script with a NATS server of its own, which is also the server of the
// nats context "production".
func runDocumentScript(t *testing.T, script string) {
	translated := scriptLine.ReplaceAllStringFunc(clitest.ReadText(t, script), func(line string) string {
		parts := scriptLine.FindStringSubmatch(line)
		return fmt.Sprintf("%sexec bash -c '%s'%s", parts[1], strings.ReplaceAll(kvFunction+parts[2], "'", "''"), parts[3])
	})
	address := clitest.StartNATS(t, "").Addr().String()
	testscript.Run(t, testscript.Params{
		Files: []string{clitest.TempFile(t, filepath.Base(script), translated)},
		Setup: func(env *testscript.Env) error {
			env.Setenv("XDG_CONFIG_HOME", filepath.Join(env.WorkDir, "config"))
			env.Setenv("KV_DIR", filepath.Join(env.WorkDir, "buckets"))
			env.Setenv("GORACE", "atexit_sleep_ms=0")
			env.Setenv(envTestServer, address)
			return writeProductionContext(env.Getenv("XDG_CONFIG_HOME"), address)
		},
		Cmds: map[string]func(*testscript.TestScript, bool, []string){
			"await":  awaitFile,
			"served": useServedAddress,
			"deadserver": func(ts *testscript.TestScript, _ bool, lines []string) { // its arguments are commands for the server
				ts.Check(os.CopyFS(ts.MkAbs(filepath.Dir(testStore)), os.DirFS(clitest.StoppedStore(t, "", lines...))))
			},
		},
	})
}

func writeProductionContext(config, address string) error {
	file := filepath.Join(config, "nats", "context", "production.json")
	settings, err := json.Marshal(map[string]string{"url": address})
	if err != nil {
		return err
	}
	if err := os.MkdirAll(filepath.Dir(file), 0o700); err != nil {
		return err
	}
	return os.WriteFile(file, settings, 0o600)
}

// useServedAddress is the command "served" of scripts. It waits for the kv serve of KV_DIR, and
// makes it the server of the following commands.
func useServedAddress(ts *testscript.TestScript, _ bool, _ []string) {
	for began := time.Now(); time.Since(began) < clitest.Patience; time.Sleep(5 * time.Millisecond) {
		text, _ := os.ReadFile(filepath.Join(ts.Getenv("KV_DIR"), backend.ServedFile)) // empty if it is missing
		if fields := strings.Fields(string(text)); len(fields) >= 2 {
			ts.Setenv(envTestServer, fields[1])
			ts.Check(writeProductionContext(ts.Getenv("XDG_CONFIG_HOME"), fields[1]))
			return
		}
	}
	ts.Fatalf("kv serve does not start")
}

// documentedMain is kv with the addresses of the test.
func documentedMain() {
	server := os.Getenv(envTestServer)
	if os.Getenv(cli.EnvServer) != "" {
		clitest.Check(os.Setenv(cli.EnvServer, server))
		os.Args = slices.Insert(os.Args, 1, "--timeout="+clitest.Patience.String())
	}
	os.Args = append(os.Args[:1], withTestAddresses(os.Args[1:], server)...)
	main()
}

// withTestAddresses replaces the addresses in the arguments of kv, and the default of kv serve. A
// command with a server also gets a timeout that suffices on a busy machine.
func withTestAddresses(args []string, server string) []string {
	const anyPort = "127.0.0.1:0"
	addresses := map[string]string{"--server": server, "-s": server, "--listen": anyPort}
	var own []string
	for len(args) > 0 && args[0] != "--" {
		word := args[0]
		args = args[1:]
		if word == documentedStore {
			word = testStore
		}
		flag, _, hasValue := strings.Cut(word, "=")
		if address, ok := addresses[flag]; ok {
			word = flag + "=" + address
			if !hasValue {
				args = args[1:]
			}
		}
		if flag == "--server" || flag == "-s" || flag == "--context" {
			own = append(own, "--timeout="+clitest.Patience.String())
		}
		own = append(own, word)
	}
	if slices.Contains(own, "serve") {
		own = append(own, "--listen="+anyPort)
	}
	return append(own, args...)
}

func TestWithTestAddresses(t *testing.T) {
	for documented, want := range map[string]string{
		"ls --server nats.example.com --json": "ls --timeout=1m0s --server=test --json",
		"-s=127.0.0.1:4222 ls":                "--timeout=1m0s -s=test ls",
		"serve":                               "serve --listen=127.0.0.1:0",
		"ui --listen 127.0.0.1:8080":          "ui --listen=127.0.0.1:0",
		"lock B K -- ls -s serve":             "lock B K -- ls -s serve",
	} {
		assert.Equal(t, strings.Fields(want), withTestAddresses(strings.Fields(documented), "test"))
	}
}
