package load

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestKeyCanBeANestedField(t *testing.T) {
	for name, c := range map[string]struct{ file, text, key, want string }{
		"a list":          {"a.json", `[{"m": {"name": "a"}, "v": 1}, {"v": 2, "m": {"name": 7}}]`, "m.name", "a=1\n7=2\n"},
		"lines":           {"a.jsonl", `{"m":{"n":{"id":"a"}},"v":1}` + "\n" + `{"m":{"n":{"id":"b"}},"v":2}` + "\n", "m.n.id", "a=1\nb=2\n"},
		"documents":       {"a.yaml", "m: {ns: x, name: a}\nv: 1\n---\nm: {ns: x, name: b}\nv: 2\n", "m.ns,m.name", "x.a=1\nx.b=2\n"},
		"that very name":  {"a.json", `[{"m": {"name": "inner"}, "m.name": "flat", "v": 1}]`, "m.name", "flat=1\n"},
		"a dot in a name": {"a.json", `[{"labels": {"app.io/name": "a"}, "v": 1}]`, "labels.app.io/name", "a=1\n"},
	} {
		t.Run(name, func(t *testing.T) {
			pairs, _, err := read(c.file, c.text, Options{Key: c.key, Value: "v"})
			require.NoError(t, err)
			assert.Equal(t, c.want, pairs)
		})
	}
}

func TestNestedKeyMustBeInEachRecord(t *testing.T) {
	for _, later := range []string{`{"m": {}}`, `{"m": "text"}`, `{"m": {"name": null}}`, `{"m": {"name": {}}}`} {
		_, _, err := read("a.json", `[{"m": {"name": "a"}}, `+later+`]`, Options{Key: "m.name"})
		assert.ErrorContains(t, err, `"m.name"`, later)
	}
}

func TestValueCanBeANestedField(t *testing.T) {
	for name, c := range map[string]struct{ file, text, want string }{
		"a list":         {"a.json", `[{"id": "a", "p": {"v": 1.10}}, {"p": {"v": "x"}, "id": "b"}]`, "a=1.10\nb=x\n"},
		"lines":          {"a.jsonl", strings.Repeat(`{"id":"a","p":{"v":{"y":1,"x":[2]}}}`+"\n", 3), strings.Repeat(`a={"x":[2],"y":1}`+"\n", 3)},
		"documents":      {"a.yaml", "id: a\np: {v: 1}\n---\nid: b\np: {v: 2}\n", "a=1\nb=2\n"},
		"that very name": {"a.json", `[{"id": "a", "p": {"v": "inner"}, "p.v": "flat"}]`, "a=flat\n"},
	} {
		t.Run(name, func(t *testing.T) {
			pairs, _, err := read(c.file, c.text, Options{Key: "id", Value: "p.v"})
			require.NoError(t, err)
			assert.Equal(t, c.want, pairs)
		})
	}
	_, _, err := read("a.json", `[{"id": "a", "p": {"v": 1}}, {"id": "b", "p": {}}]`, Options{Key: "id", Value: "p.v"})
	assert.ErrorContains(t, err, `"p.v"`)
}
