package typed_test

import (
	"encoding/json"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/typed"
)

// A plan is an enumeration that tolerates the values of later versions.
type plan int

func (p plan) MarshalText() ([]byte, error) { return []byte([]string{"unknown", "free"}[p]), nil }

func (p *plan) UnmarshalText(text []byte) error {
	*p = map[string]plan{"free": 1}[string(text)]
	return nil
}

type tenant struct {
	Plan   plan
	Quota  int
	Ratio  float64
	Name   string
	Extra  any
	Owner  struct{ Visits int }
	Items  []item
	Labels map[string]plan
}

// tenantFields has for each field the spellings that other programs store, and an edit of it.
var tenantFields = []struct {
	name   string
	stored []string
	change func(*tenant)
}{
	{"Plan", []string{`"team"`, `"free"`, `null`}, func(t *tenant) { t.Plan = 1 - t.Plan }},
	{"Quota", []string{`null`, `0`, `5`}, func(t *tenant) { t.Quota++ }},
	{"Ratio", []string{`1.0`, `1e3`, `0.10000000000000000001`}, func(t *tenant) { t.Ratio++ }},
	{"Name", []string{`"a<b"`, `"K\u00f6ln"`, `null`}, func(t *tenant) { t.Name += "x" }},
	{"Extra", []string{`1234567890123456789`, `{"b": 1, "a": [1.50]}`}, func(t *tenant) { t.Extra = true }},
	{"Owner", []string{`{}`, `null`, `{ "visits": 1, "x": 2 }`}, func(t *tenant) { t.Owner.Visits++ }},
	{"Items", []string{`[]`, `[{"id":"a","x":1}, {"ID":"b"}]`}, func(t *tenant) { t.Items = append(t.Items, item{ID: "c"}) }},
	{"Labels", []string{`{"z":"team","a":"free"}`}, func(t *tenant) { t.Labels = map[string]plan{"n": 1} }},
	{"Unknown", []string{`{"a": 1}`, `null`}, nil},
}

func TestEditOfOneFieldChangesNoOther(t *testing.T) {
	r := rand.New(rand.NewPCG(5, 6))
	for range 1000 {
		var fields []string
		for _, i := range r.Perm(len(tenantFields)) {
			if f := tenantFields[i]; r.IntN(5) > 0 {
				fields = append(fields, fmt.Sprintf("%q: %s", pick(r, f.name, strings.ToLower(f.name)), pick(r, f.stored...)))
			}
		}
		stored := "{" + strings.Join(fields, ", ") + "}"
		changed := tenantFields[r.IntN(len(tenantFields)-1)]
		result, err := edited(t, stored, changed.change)
		require.NoError(t, err, stored)

		var want, got tenant
		require.NoError(t, json.Unmarshal([]byte(stored), &want))
		require.NoError(t, json.Unmarshal([]byte(result), &got))
		changed.change(&want)
		require.Equal(t, want, got, stored)

		var before, after map[string]json.RawMessage
		require.NoError(t, json.Unmarshal([]byte(stored), &before))
		require.NoError(t, json.Unmarshal([]byte(result), &after))
		require.Subset(t, slices.Collect(maps.Keys(after)), slices.Collect(maps.Keys(before)), stored)
		isChanged := func(name string, _ json.RawMessage) bool { return strings.EqualFold(name, changed.name) }
		maps.DeleteFunc(before, isChanged)
		maps.DeleteFunc(after, isChanged)
		require.Equal(t, before, after, stored)
	}
}

func TestEditKeepsALargeNumberBesideAChange(t *testing.T) {
	requireEdit(t, `[{"count":1,"user":1234567890123456789}]`, func(orders *[]map[string]any) { (*orders)[0]["count"] = 2 },
		`[{"count":2,"user":1234567890123456789}]`)
}

func TestEditMovesUnknownFieldsWithTheirObject(t *testing.T) {
	type task struct {
		ID    string `json:",omitempty"`
		Title string `json:",omitempty"`
		Count int
	}
	type board struct {
		Open, Done []task          `json:",omitempty"`
		Named      map[string]task `json:",omitempty"`
	}
	const a, b, plain = `{"ID":"a","Count":1,"x":1}`, `{"ID":"b","Count":2,"x":2}`, `{"Title":"t","Count":1,"x":3}`
	finish := func(b *board) { b.Open, b.Done = b.Open[1:], append(b.Done, b.Open[0]) }
	finishAndCount := func(b *board) {
		finish(b)
		b.Done[0].Count++
	}
	swap := func(b *board) { b.Named["p"], b.Named["q"] = b.Named["q"], b.Named["p"] }
	for name, c := range map[string]struct {
		stored string
		change func(*board)
		want   string // empty if the edit fails
	}{
		"to another list":       {`{"Open":[` + a + `,` + b + `]}`, finish, `{"Open":[` + b + `],"Done":[` + a + `]}`},
		"without an ID":         {`{"Open":[` + plain + `],"Done":[]}`, finish, `{"Done":[` + plain + `]}`},
		"changed":               {`{"Open":[` + a + `]}`, finishAndCount, `{"Done":[{"ID":"a","Count":2,"x":1}]}`},
		"changed without an ID": {`{"Open":[` + plain + `]}`, finishAndCount, ""},
		"to another key": {
			`{"Named":{"p":` + plain + `}}`, func(b *board) { b.Named = map[string]task{"q": b.Named["p"]} }, `{"Named":{"q":` + plain + `}}`,
		},
		"swapped":               {`{"Named":{"p":` + a + `,"q":` + b + `}}`, swap, `{"Named":{"p":` + b + `,"q":` + a + `}}`},
		"swapped without an ID": {`{"Named":{"p":` + plain + `,"q":{"Title":"u","Count":1,"x":4}}}`, swap, ""},
		"counted up to its neighbour": {
			`{"Named":{"p":{"Count":1,"x":1},"q":{"Count":2,"x":2}}}`,
			func(b *board) { b.Named = map[string]task{"p": {Count: 2}, "q": {Count: 3}} },
			`{"Named":{"p":{"Count":2,"x":1},"q":{"Count":3,"x":2}}}`,
		},
	} {
		got, err := edited(t, c.stored, c.change)
		if c.want == "" {
			require.ErrorIs(t, err, typed.ErrInvalidValue, name)
			require.Equal(t, c.stored, got, name)
			continue
		}
		require.NoError(t, err, name)
		require.Equal(t, c.want, got, name)
	}
}

func TestEditTakesNoChangeForAMove(t *testing.T) {
	type job struct{ State string }
	requireEdit(t, `{"a":{"State":"running","x":1},"b":{"State":"queued","x":2}}`,
		func(jobs *map[string]job) { *jobs = map[string]job{"a": {"done"}, "b": {"running"}, "c": {"queued"}} },
		`{"a":{"State":"done","x":1},"b":{"State":"running","x":2},"c":{"State":"queued"}}`)

	type named struct {
		ID   int
		Name string
	}
	type team struct{ Members, Labels []named }
	requireEdit(t, `{"Members":[{"ID":1,"Name":"ann","mail":"a@b"}],"Labels":[]}`,
		func(v *team) { *v = team{[]named{}, []named{{1, "urgent"}}} },
		`{"Members":[],"Labels":[{"ID":1,"Name":"urgent"}]}`)

	requireEdit(t, `["2026-01-01T00:00:00.000Z","2026-01-02T00:00:00.000Z"]`,
		func(at *[]time.Time) { *at = append((*at)[1:], time.Date(2026, 1, 3, 0, 0, 0, 0, time.UTC)) },
		`["2026-01-02T00:00:00.000Z","2026-01-03T00:00:00Z"]`)
}
