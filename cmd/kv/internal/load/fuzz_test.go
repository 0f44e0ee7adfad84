package load

import (
	"bytes"
	"errors"
	"testing"

	"github.com/stretchr/testify/require"
)

// Any file is read twice with the same result, or rejected.
func FuzzFile(f *testing.F) {
	for _, text := range []string{
		articles, "sep=;\r\nkey;value\r\na;1\r\n", "| id | name |\n|----|------|\n| 1 | \"a\" |\n", `{"a":{"b":[1,2]},}`, "{\"key\":\"a\",\"value\":1},\n{\"key\":\"b\",\"value\":2}",
		"[{\"key\":\"a\",\"flags\":0,\"value\":\"MQ==\"}]", "{\"kvs\":[{\"key\":\"L2E=\",\"mod_revision\":6,\"value\":\"MQ==\"}]}", "export A=\"b\nc\" # d\nB='\\''\n",
		"\xff\xfea\x00,\x00b\x00\n\x00", "a;b\n1;gr\xfcn\n", "a: 1\nb: 2\n", "a: &a [1]\nb: {<<: {c: *a}}\n", "[[a]]\nb.c = 1\n", "[a]\nb = c ; d\n  e\n",
	} {
		f.Add([]byte(text), "")
	}
	f.Fuzz(func(t *testing.T, data []byte, key string) {
		file, err := Open(inputOf(string(data)), "", Options{Key: key, Number: key == "" && len(data)%2 > 0, NoHeader: len(data)%5 == 0})
		if err != nil {
			return
		}
		var first, again []string
		failed := file.Each(func() { first = nil }, func(p Pair) error {
			first = append(first, p.Key, string(p.Value))
			return nil
		})
		if failed == nil {
			require.NoError(t, file.Each(func() { again = nil }, func(p Pair) error {
				again = append(again, p.Key, string(p.Value))
				return nil
			}))
			require.Equal(t, first, again)
		}
		if e, ok := errors.AsType[*LineError](failed); ok {
			require.Positive(t, e.Line)
			require.LessOrEqual(t, e.Line, 2+bytes.Count(data, []byte("\n"))+bytes.Count(data, []byte("\r")), e.Reason)
		}
	})
}
