package loading

import (
	"fmt"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/cmd/kv/internal/clitest"
)

func TestLoadLeavesEqualJSONAlone(t *testing.T) {
	t.Parallel()
	for _, stored := range []string{`{"z":1,"a":[{"y":"&","b":2}]}`, `{"z":1,"a":[{"y":"\u0026","b":2}]}`, `{ "z": 1, "a": [{"y": "&", "b": 2}] }`} {
		p := clitest.NewDirectory(t)
		p.Step("add B")
		p.KV("put", "B", "k", stored)
		for flags, file := range map[string]string{
			"--format json":               `{"k":` + stored + `}`,
			"--format json --select data": `{"data":{"k":` + stored + `}}`,
			"--format jsonl":              `{"key":"k","value":` + stored + `}`,
			"--format kv":                 `{"key":"k","value":` + stored + `}`,
			"--format kv --edited":        `{"key":"k","revision":1,"operation":"PUT","value":` + stored + `}`,
			"--format jsonl --key key":    strings.Repeat(`{"key":"k","value":`+stored+" }\n", 3),
			"--format kv --dry-run=false": strings.Repeat(`{"key":"k","value":`+stored+"}\n", 3),
		} {
			assert.Contains(t, p.Step("load B "+flags+" < "+file), "Loaded 0 keys", "%s: %s", flags, stored)
		}
		assert.Contains(t, p.Step(`load B --format json --ttl 1h < {"k":`+stored+`}`), "Loaded 1 key")
		assert.Equal(t, stored, p.KV("get", "B", "k", "--raw").Out)
	}
}

func TestLoadLeavesWholeAndIndentedRecordsAlone(t *testing.T) {
	t.Parallel()
	p := clitest.NewDirectory(t)
	p.Step("add B")
	var lines string
	for _, key := range []string{"a", "b", "c"} {
		record := `{"sku":"` + key + `","name":"Tea \u0026 milk"}`
		p.KV("put", "B", key, record)
		lines += record + "\n"
	}
	assert.Contains(t, p.Step("load B --key sku < "+lines), "Loaded 0 keys")
	assert.Contains(t, p.Step("load B --key sku < "+strings.ReplaceAll(lines, ",", ",\n  ")), "Loaded 0 keys")
}

func TestLoadRestoresTheBytesOfAnExport(t *testing.T) {
	t.Parallel()
	const exported = `{"a":"&","z":1}`
	p := clitest.NewDirectory(t)
	p.Step("add B")
	p.KV("put", "B", "k", exported)
	file := clitest.TempFile(t, "export.json", p.KV("export", "B", "--format", "json").Out)
	for _, stored := range []string{`{"z":1,"a":"&"}`, `{"a": "&", "z": 1}`, `{"a":"\u0026","z":1}`, `{"a":"&","z":0,"z":1}`} {
		p.KV("put", "B", "k", stored)
		p.KV("load", "B", file)
		assert.Equal(t, exported, p.KV("get", "B", "k", "--raw").Out)
	}
}

func TestLoadStillWritesOtherJSON(t *testing.T) {
	t.Parallel()
	p := clitest.NewDirectory(t)
	p.Step("add B")
	for file, want := range map[string]string{
		`{"k":{"z":2,"a":1}}`:       `{"a":1,"z":2}`,
		`{"k":{"z":1.0,"a":2}}`:     `{"a":2,"z":1.0}`,
		`{"k":"{\"a\":2,\"z\":1}"}`: `{"a":2,"z":1}`,
	} {
		p.KV("put", "B", "k", `{"z":1,"a":2}`)
		p.Step("load B --format json < " + file)
		assert.Equal(t, want, p.KV("get", "B", "k", "--raw").Out)
	}
}

func TestOrderOfFieldsInTheOriginalIsNoConflict(t *testing.T) {
	t.Parallel()
	p := clitest.NewDirectory(t)
	p.Step("add B")
	p.KV("put", "B", "k", `{"z":1,"a":2}`)
	original := clitest.TempFile(t, "original.json", `{"k":{"z":1,"a":2}}`)
	p.KV("load", "B", clitest.TempFile(t, "edited.json", `{"k":{"z":3,"a":2}}`), "--original", original)
	assert.Equal(t, `{"a":2,"z":3}`, p.KV("get", "B", "k", "--raw").Out)
}

func TestLoadDownloadsOnlyTheDeletedValuesThatItShows(t *testing.T) {
	t.Parallel()
	const keys, size = 200, 4000
	p := clitest.NewServer(t)
	p.KV("add", "B", "--max-bucket-size", fmt.Sprint(2*keys*size))
	var rows strings.Builder
	for i := range keys {
		fmt.Fprintf(&rows, "k%d=%s\n", i, strings.Repeat("v", size))
	}
	p.Step("load B --format env < " + rows.String())
	var received atomic.Int64
	tapped := p.Tapped(nil, func(data []byte) { received.Add(int64(len(data))) })
	file := clitest.TempFile(t, "one.env", "other=1\n")

	preview := tapped.KV("load", "B", file, "--delete", "--dry-run").Out
	assert.Equal(t, maxDifferencesShown-1, strings.Count(preview, "v...v"), preview)
	assert.Less(t, received.Swap(0), int64(keys*size/2))
	require.Contains(t, tapped.KV("load", "B", file, "--delete").Err, fmt.Sprint("deleted ", keys))
	assert.Less(t, received.Load(), int64(keys*size/2))
}
