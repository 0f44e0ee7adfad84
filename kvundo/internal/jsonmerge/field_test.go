package jsonmerge

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

var fieldExamples = []struct{ now, earlier, path, want string }{
	{` { "p" : 0, "n":1.50 } `, `{"n":1,"p":9}`, `p`, ` { "p" : 9, "n":1.50 } `},
	{`{"p":9.0}`, `{"p":9}`, `p`, `{"p":9.0}`},
	{`{"p":0,"n":2}`, `{"n":1}`, `p`, `{"n":2}`},
	{`{"n":2}`, `{"q":1,"p":9}`, `p`, `{"n":2,"p":9}`},
	{`{"o":{"p":0,"q":0}}`, `{"o":{"p":9,"q":9}}`, `o.p`, `{"o":{"p":9,"q":0}}`},
	{`{"o":{"p":0,"q":0}}`, `{}`, `o.p`, `{"o":{"q":0}}`},
	{`{}`, `{"o":{"p":9,"q":9}}`, `o.p`, `{}`},
	{`{"o":[0]}`, `{"o":{"p":9}}`, `o.p`, `{"o":[0]}`},
	{`{"a.b":{"":0}}`, `{"a.b":{"":9}}`, `"a.b".""`, `{"a.b":{"":9}}`},
	{`{"'a'":0,"a":0}`, `{"'a'":9,"a":9}`, `'a'`, `{"'a'":9,"a":0}`},
}

func TestWithReplacesOnlyOneField(t *testing.T) {
	for _, c := range fieldExamples {
		p, err := ParsePath(c.path)
		require.NoError(t, err)
		require.Equal(t, c.path, p.String())
		require.Equal(t, c.want, string(Parse([]byte(c.now)).With(Parse([]byte(c.earlier)), p).Text))
	}
	for _, text := range []string{``, `.`, `a.`, `.a`, `a..b`, `"a"b`, `"a"bc`} {
		_, err := ParsePath(text)
		require.Error(t, err, text)
	}
}

func TestPathOverlapsItsParentsAndItsFields(t *testing.T) {
	for listed, want := range map[string]bool{Whole: true, "o": true, "o.p": true, "o.p.q": true, "o.pq": false, "p": false} {
		assert.Equal(t, want, Path{"o", "p"}.Overlaps(listed), listed)
	}
}

func TestOnlyARepeatedNameInAParentHidesAField(t *testing.T) {
	p := Path{"o", "p"}
	for text, want := range map[string][2]bool{
		`{"o":{"p":1}}`:             {true, true},
		`{"o":{"p":{"n":1,"n":2}}}`: {true, true},
		`{"o":{}}`:                  {true, false},
		`{"o":1}`:                   {true, false},
		`{"o":{"p":1,"p":2}}`:       {false, false},
		`1`:                         {false, false},
	} {
		o := Parse([]byte(text))
		assert.Equal(t, want, [2]bool{o.Reaches(p), o.Has(p)}, text)
	}
}

func FuzzWith(f *testing.F) {
	for _, c := range fieldExamples {
		f.Add([]byte(c.now), []byte(c.earlier), c.path)
	}
	f.Fuzz(func(t *testing.T, a, b []byte, path string) {
		now, earlier := Parse(a), Parse(b)
		p, err := ParsePath(path)
		if now == nil || earlier == nil || err != nil {
			return
		}
		result := now.With(earlier, p)
		require.True(t, json.Valid(result.Text), "%s", result.Text)
		require.True(t, result.Agrees(earlier, p) || string(result.Text) == string(a))
		for _, changed := range Carried(a, result.Text, a) {
			require.True(t, p.Overlaps(changed), changed)
		}
	})
}

func TestObjectsWithManyFields(t *testing.T) {
	for n := fewFields - 1; n <= fewFields+2; n++ {
		text := func(changed int, last string) []byte {
			var members []string
			for i := range n {
				members = append(members, fmt.Sprintf(`"f%d":%t`, i, i == changed))
			}
			return []byte("{" + strings.Join(members, ",") + last + "}")
		}
		for i := range n {
			restored := Parse(text(-1, "")).With(Parse(text(i, "")), Path{fmt.Sprint("f", i)})
			assert.Equal(t, string(text(i, "")), string(restored.Text))
			assert.Nil(t, Parse(text(-1, fmt.Sprintf(`,"f%d":1`, i))), "a duplicate name")
		}
	}
}
