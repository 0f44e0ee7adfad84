package power

import (
	"fmt"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/kvtest"
)

var buildCommand = sync.OnceValues(func() ([]byte, error) {
	return exec.Command("go", "build", "-o", scratch, "github.com/revkv/kv/cmd/kv").CombinedOutput()
})

// runCommands is the workload of the command kv. The result of a command must be durable when the
// command has exited, and before that either complete or recognizable as incomplete.
func runCommands(t *testing.T, m *mount, h *history) {
	out, err := buildCommand()
	require.NoError(t, err, "%s", out)
	c := commands{t, m, h}

	c.change("a", "add a --history 3", kvtest.Op{Do: "create-bucket", History: 3})
	c.load("a", 200, "one")
	c.create("a.jsonl", "export a a.jsonl")
	exported := h.model("a")
	c.backUp()
	c.change("b", "add b", kvtest.Op{Do: "create-bucket"})
	c.change("b", "put b k v", kvtest.Op{Do: "put", Key: "k", Value: "v"})
	c.load("a", 150, "two")
	c.backUp()
	c.change("a", "edit a --history 2", kvtest.Op{Do: "update-bucket", History: 2})
	c.change("a", "purge a k.003 --force", kvtest.Op{Do: "purge", Key: "k.003"})
	c.backUp()
	c.create("all.tar", "backup all.tar")
	c.create("archive.copy", "restore all.tar --dir archive.copy")
	c.create("repo.copy", "restore repo --dir repo.copy")
	c.create("repaired.copy", "repair repaired.copy")
	h.begin("c", "import", exported)
	c.run("import a.jsonl --as c", "")
	h.acknowledge("c", true)
	c.change("b", "del b --force", kvtest.Op{Do: "delete-bucket"})
	c.backUp()
}

type commands struct {
	t       *testing.T
	mount   *mount
	history *history
}

func (c commands) run(arguments, input string) {
	inRoot := []string{"env", "--chdir", c.mount.root, filepath.Join(scratch, "kv")}
	cmd := c.mount.command(append(inRoot, strings.Fields(arguments)...)...)
	cmd.Env = []string{"KV_DIR=" + database, "HOME=" + scratch} // no server of the user's
	cmd.Stdin = strings.NewReader(input)
	out, err := cmd.CombinedOutput()
	require.NoError(c.t, err, "kv %s: %s", arguments, out)
}

// change runs a command that has the effect of an operation. The values of a batch are its input.
func (c commands) change(bucket, arguments string, op kvtest.Op) {
	model := c.history.model(bucket)
	model.Do(op)
	c.history.begin(bucket, "kv "+arguments, model)
	table := "key,value\n"
	for _, put := range op.Batch {
		table += put.Key + "," + put.Value + "\n"
	}
	c.run(arguments, table)
	c.history.acknowledge(bucket, true)
}

func (c commands) load(bucket string, rows int, value string) {
	op := kvtest.Op{Do: "apply"}
	for i := range rows {
		op.Batch = append(op.Batch, kvtest.Op{Do: "put", Key: fmt.Sprintf("k.%03d", i), Value: fmt.Sprint(value, i)})
	}
	c.change(bucket, "load "+bucket+" --format csv", op)
}

// create runs a command that copies all buckets to a new place.
func (c commands) create(place, arguments string) {
	c.history.promise(place, c.history.acknowledged(), false)
	c.run(arguments, "")
	c.history.promise(place, nil, true)
}

func (c commands) backUp() {
	c.run("backup "+repository+" --keep 1h", "")
	c.history.promise(repository, c.history.acknowledged(), true)
}
