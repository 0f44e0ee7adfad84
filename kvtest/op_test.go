package kvtest_test

import (
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/internal/testkit/apitest"
	"github.com/revkv/kv/kvtest"
)

// The text form of operations that the specification does not have.
func TestOpText(t *testing.T) {
	for _, text := range []string{
		`put true 0 in=true`,
		`put "x*3" x*300`,
		`put "\xff;" "two words"`,
		`keys after=0 limit=2 reverse`,
		`watch w "limit" "reverse" in="a=b" reverse`,
		`apply in=other put in ";" ttl=1ns ; purge k last=18446744073709551615`,
		`apply`,
		`purge-deletes -1ns`,
	} {
		op, err := kvtest.ParseOp(text)
		require.NoError(t, err)
		require.Equal(t, text, op.String())
	}
}

func TestInvalidOp(t *testing.T) {
	for text, reason := range map[string]string{
		``:                        `no operation`,
		`write k v`:               `unknown operation write`,
		`put k`:                   `missing value`,
		`update k v new`:          `revision: strconv.ParseUint: parsing "new": invalid syntax`,
		`put k two words`:         `unknown option words`,
		`put k "v`:                `quote without end`,
		`put k v ttl=5`:           `ttl: time: missing unit in duration "5"`,
		`apply put k v ; ; get k`: `no operation`,
	} {
		_, err := kvtest.ParseOp(text)
		require.ErrorContains(t, err, reason)
	}
}

func FuzzOp(f *testing.F) {
	for _, scripts := range kvtest.Specification() {
		for _, s := range scripts {
			for _, step := range s.Steps {
				f.Add(step.Op.String())
			}
		}
	}
	long := regexp.MustCompile(`\*\+?\d{5}`) // x*10000 takes long
	f.Fuzz(func(t *testing.T, text string) {
		if long.MatchString(text) {
			t.Skip()
		}
		op, err := kvtest.ParseOp(text)
		if err != nil {
			return
		}
		again, err := kvtest.ParseOp(op.String())
		require.NoError(t, err, op.String())
		require.Equal(t, op, again, op.String())
	})
}

// The files of the specification have the form that recording gives them.
func TestScriptText(t *testing.T) {
	for file, scripts := range kvtest.Specification() {
		var texts []string
		for _, s := range scripts {
			texts = append(texts, s.String())
		}
		text, err := os.ReadFile("spec/" + file + ".txt")
		require.NoError(t, err)
		require.Equal(t, string(text), strings.Join(texts, "\n"))
	}
}

func TestInvalidScript(t *testing.T) {
	for text, reason := range map[string]string{
		"get k -> ok":            "line 1: the first line is no title",
		"# name":                 "line 1: a title is # name: promise",
		"# a: b\n\n\tok":         "line 3: an answer without an operation",
		"# a: b\nread k v -> ok": "line 2: kvtest:",
	} {
		_, err := kvtest.ParseScripts(text)
		require.ErrorContains(t, err, reason)
	}
}

func TestWatchAcceptsAWildcardWithinATokenLikeNATS(t *testing.T) {
	watch := func(pattern string) string {
		e := kvtest.NewEngine(kv.New())
		defer e.DB().Close()
		apitest.NewBucket(t, e.DB(), kv.Config{Bucket: "B"})
		return e.Do(kvtest.Op{Do: "watch", Bucket: "B", Patterns: []string{pattern}})
	}
	require.Equal(t, watch("a"), watch("a*"))
}
