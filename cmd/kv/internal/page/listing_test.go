package page

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
)

func names(l level) string {
	var all []string
	for _, r := range l.Rows {
		name := r.Name
		if r.Keys > 0 {
			name += fmt.Sprintf("(%d)", r.Keys)
		}
		all = append(all, name)
	}
	if l.More {
		all = append(all, "...")
	}
	return strings.Join(all, " ")
}

// The keys of a directory, of an index and of an earlier revision make the same tree.
func TestTree(t *testing.T) {
	everywhere(t, func(t *testing.T, newSite siteFunc) {
		var pairs []string
		for _, key := range []string{"a", "a-b", "a.b", "a.b.c", "a.b.d", "a/b", "a/c.x", "b.c.d", "z.1", "z.2", "z.zz.3"} {
			pairs = append(pairs, key, "")
		}
		s := newSite(t, func(db *kv.DB) {
			b := bucket(t, db, "b", 5, pairs...)
			for _, key := range []string{"a", "b.c.d", "z.1"} {
				_, err := b.Delete(t.Context(), key)
				require.NoError(t, err)
			}
		})
		for at, want := range map[string][3]string{
			"0":  {"a-b a.(3) a/b a/c.x z.(2)", "b b.(2)", "2 zz.3"},
			"11": {"a a-b a.(3) a/b a/c.x b.c.d z.(3)", "b b.(2)", "1 2 zz.3"},
		} {
			var l listing
			s.ask("GET", "keys", "", &l, "bucket", "b", "at", at, "open", "", "limit", "10", "open", "a.", "limit", "10", "open", "z.", "limit", "10")
			require.Equal(t, want, [3]string{names(l.Levels[""]), names(l.Levels["a."]), names(l.Levels["z."])})
			require.True(t, l.Complete)
		}
		var l listing
		s.ask("GET", "keys", "", &l, "bucket", "b", "open", "", "limit", "2")
		require.Equal(t, "a-b a.(3) ...", names(l.Levels[""]))
	})
}

func TestSearch(t *testing.T) {
	const keys = "Orders.1.state orders.12.state orders.12.state.old users.1 ann=40example.com to.bob=40example=2Ecom"
	for search, want := range map[string]string{
		"STATE":            "Orders.1.state orders.12.state orders.12.state.old",
		"users":            "users.1",
		"ann@":             "ann=40example.com", // as package textkey encodes it
		"bob@example.com":  "to.bob=40example=2Ecom",
		"*@example.com":    "ann=40example.com",
		"orders.*.state":   "Orders.1.state orders.12.state",
		"orders.1*.>":      "Orders.1.state orders.12.state orders.12.state.old",
		"*.1":              "users.1",
		">":                keys,
		"[":                "",
		"(*":               "",
		"orders.12.state.": "orders.12.state.old",
	} {
		matches := matcher(search)
		var found []string
		for key := range strings.FieldsSeq(keys) {
			if matches(key) {
				found = append(found, key)
			}
		}
		require.Equal(t, want, strings.Join(found, " "), search)
	}
}

// In a small bucket a search also finds the newest values, and those of an earlier revision.
func TestSearchFindsValues(t *testing.T) {
	everywhere(t, func(t *testing.T, newSite siteFunc) {
		s := newSite(t, func(db *kv.DB) {
			bucket(t, db, "b", 5, "red", "", "color", "Dark RED", "size", "red", "size", "small", "note", strings.Repeat("x", 200)+"red")
		})
		for at, want := range map[string]string{"0": "color note red", "3": "color red size"} {
			var l listing
			s.ask("GET", "keys", "", &l, "bucket", "b", "at", at, "search", " red ")
			require.Equal(t, want, names(l.Levels[""]))
			for _, r := range l.Levels[""].Rows {
				require.Contains(t, strings.ToLower(r.Key+r.Value), "red")
			}
		}
	})
}

func TestDifferences(t *testing.T) {
	long := strings.Repeat("x", 500)
	for _, test := range []struct{ before, after, want string }{
		{"red", "blue", "red -> blue"},
		{`{"a":{"b":[1,2]}}`, `{"a":{"b":[1,3]},"c":"ü"}`, `a.b[1]: 2 -> 3, c: none -> "ü"`},
		{`{"a":1}`, `[1]`, `{"a":1} -> [1]`},
		{`{"a":1}`, `{"a": 1}`, `{"a":1} -> {"a": 1}`},
		{`{"n":1.0}`, `{"n":1}`, `n: 1.0 -> 1`},
		{"\x00\xff", "", "2 bytes -> "},
		{"a\nb\nc\n", "a\nB\nc\n", "line 2: b -> B"},
		{"a\nc", "a\nb\nc", "line 2: none -> b"},
		{"a\nb\nc\nd\ne\nf\ng\nh\ni\nj", "A\nb\nc\nd\ne\nf\ng\nh\ni", "line 1: a -> A, line 10: j -> none"},
		{"a\nb", "a\n", "line 2: b -> "},
		{long + "red" + long, long + "blue" + long, "…" + long[:40] + "red" + long[:77] + "… -> …" + long[:40] + "blue" + long[:76] + "…"},
	} {
		require.Equal(t, test.want, text(differences([]byte(test.before), []byte(test.after))))
	}
}

func TestDifferencesHideNoChangeSilently(t *testing.T) {
	long := strings.Repeat("x", 500)
	list := differences([]byte("db1"+long+"sslmode=require"), []byte("db2"+long+"sslmode=disable"))
	require.Regexp(t, "^db1.* -> db2.*, .*sslmode=require -> .*sslmode=disable$", text(list))
	require.False(t, list[0].Cut || list[1].Cut)

	require.True(t, differences([]byte(long), []byte(strings.ToUpper(long)))[0].Cut)
	require.True(t, differences([]byte(`[]`), []byte(`["`+long+`"]`))[0].Cut)
	require.False(t, differences(nil, []byte(long))[0].Cut)
}

func TestSearchTakesAPatternWithoutKeysAsText(t *testing.T) {
	everywhere(t, func(t *testing.T, newSite siteFunc) {
		s := newSite(t, func(db *kv.DB) {
			b := bucket(t, db, "shop", 5, "old.a", "1", "cron", "*/5 * * * *", "rule", "v >= 1.2", "price.a", "1", "acl", "price.* old.*")
			_, err := b.Delete(t.Context(), "old.a")
			require.NoError(t, err)
		})
		for search, want := range map[string]string{"*/5": "cron", ">= 1.2": "rule", "price.*": "price.a", "old.*": "acl"} {
			var l listing
			s.ask("GET", "keys", "", &l, "bucket", "shop", "search", search)
			require.Equal(t, want, names(l.Levels[""]), search)
		}
		require.Equal(t, []string{"cron"}, keysOf(s.preview(1, "search", "*/5").Plan))
		require.Equal(t, []string{"old.a"}, keysOf(s.preview(1, "search", "old.*").Plan), "the pattern matches a deleted key")
	})
}
