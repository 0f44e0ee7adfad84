//go:build !race

package loading

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/cmd/kv/internal/clitest"
	"github.com/revkv/kv/cmd/kv/internal/ui"
)

func init() { clitest.Helpers["peak"] = peakMain }

// peakMain is kv, and then prints the status of its process. The peak that a parent learns from
// the system is never below its own.
func peakMain() {
	status := clitest.Run(context.Background(), os.Args[1:], ui.New(os.Stdin, os.Stdout, os.Stderr))
	text, err := os.ReadFile("/proc/self/status")
	clitest.Check(err)
	fmt.Fprintf(os.Stderr, "%s", text)
	os.Exit(status)
}

// wideRows is enough for a load to ask whether its bucket is empty.
const wideRows = maxBatchWrites + 1

// wideFiles are the first line, each row and the last line of some files. A row has a number and a
// text.
var wideFiles = map[string][3]string{
	"pairs.csv":   {"key,value\n", "k.%d,%s\n"},
	"columns.csv": {"id,name,notes\n", "k@%d,name,%s\n"},
	"remarks.csv": {"key,value\na,b\nc,d\n", "no key %d %s\n"},
	"narrow.csv":  {"key,value\n", "k.%d,narrow%.0s\n"},
	"few.csv":     {"key,value\na,b\n", "%.0[2]s"},
	"pairs.jsonl": {"", `{"key":"k.%d","value":{"n":1.0,"text":"%s"}}` + "\n"},
	"jq.jsonl":    {"", `{"key":"k.%d","value":{"n":1,"text":"%s"}}` + "\n"},
	"array.json":  {"[\n", `{"key":"k.%d","value":1,"notes":"%s"},` + "\n", `{"key":"a","value":1}]`},
}

var wideCommands = []string{
	"add a",
	"load a pairs.csv",
	"load a pairs.csv",
	"load a narrow.csv --dry-run",
	"load a narrow.csv --original pairs.csv --dry-run",
	"load a few.csv --delete --dry-run",
	"export a --format csv",
	"export a --format jsonl",
	"export a export.jsonl",
	"ls a --json",
	"import export.jsonl --as b",
	"load b narrow.csv",
	"load b columns.csv --key id --value name --prefix p. --encode-keys",
	"load b remarks.csv",
	"load b array.json",
	"add c --max-bucket-size 40MB --evict",
	"import export.jsonl --into c",
	"load c pairs.jsonl",
	"load c jq.jsonl --original pairs.jsonl",
}

// peaks returns the resident memory of each of wideCommands in bytes, for texts of a width.
func peaks(t *testing.T, width int) (all []int) {
	dir := t.TempDir()
	text := strings.Repeat("some text ", width/10)
	for name, parts := range wideFiles {
		file, err := os.Create(filepath.Join(dir, name))
		require.NoError(t, err)
		w := bufio.NewWriter(file)
		fmt.Fprint(w, parts[0])
		for i := range wideRows {
			fmt.Fprintf(w, parts[1], i*3%wideRows, text)
		}
		fmt.Fprint(w, parts[2])
		require.NoError(t, errors.Join(w.Flush(), file.Close()))
	}
	peak := regexp.MustCompile(`VmHWM:\s*(\d+) kB`)
	for _, line := range wideCommands {
		var messages strings.Builder
		cmd := exec.Command("peak", append(strings.Fields(line), "--dir", "buckets")...)
		cmd.Dir = dir
		// The garbage then does not depend on how busy the machine is.
		cmd.Env = append(os.Environ(), "GOGC=50", "GOMAXPROCS=2", "GODEBUG=gcstoptheworld=2")
		cmd.Stderr = &messages
		require.NoError(t, cmd.Run(), "%s: %s", line, &messages)
		kB, err := strconv.Atoi(peak.FindStringSubmatch(messages.String())[1])
		require.NoError(t, err)
		all = append(all, kB<<10)
	}
	return all
}

func TestMemoryDoesNotFollowTheWidthOfRows(t *testing.T) {
	t.Parallel()
	const width = 30_000
	narrow, wide := peaks(t, width/100), peaks(t, width)
	for i, line := range wideCommands {
		t.Logf("%s: %d and %d MB", line, narrow[i]/1e6, wide[i]/1e6)
		assert.Less(t, wide[i]-narrow[i], wideRows*width*3/4, line)
	}
}
