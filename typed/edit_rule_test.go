package typed_test

import (
	"encoding/json"
	"encoding/json/jsontext"
	"fmt"
	"maps"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/typed"
)

// This file checks the rule by which Edit recognizes an object.

type (
	// A part knows its true identity, which its JSON does not show. A widePart stores that identity.
	part = struct {
		ID   int    `json:",omitempty"`
		Name string `json:",omitempty"`
		Size int
		Self int `json:"-"`
	}
	widePart = struct {
		ID   int    `json:",omitempty"`
		Name string `json:",omitempty"`
		Size int
		Self int `json:",omitempty"`
	}
	depotOf[P any] = struct {
		Lists   map[int][]P
		Shelves map[string]*P
	}
)

// A depot has parts in two lists and in a map. Its parts are often alike, but a new one gets a new ID,
// name and key, and a changed one a new size. No merge could tell it from an old part otherwise.
type depot struct {
	depotOf[part]
	r    *rand.Rand
	last int
}

func (d *depot) next() int {
	d.last++
	return d.last
}

func (d *depot) newPart(size int) part {
	p := part{Size: size, Self: d.next()}
	switch d.r.IntN(3) {
	case 0:
		p.ID = p.Self
	case 1:
		p.Name = fmt.Sprint("n", p.Self)
	}
	return p
}

// insert puts a part in a random place, and reports whether that is in a list.
func (d *depot) insert(p part) bool {
	i := d.r.IntN(3)
	if i == len(d.Lists) {
		d.Shelves[fmt.Sprint("k", d.next())] = &p
		return false
	}
	d.Lists[i] = slices.Insert(d.Lists[i], d.r.IntN(len(d.Lists[i])+1), p)
	return true
}

// A spot is the place of a part.
type spot struct {
	part   *part
	key    string // empty in a list
	remove func()
}

func spotsOf(d *depotOf[part]) (spots []spot) {
	for l := range len(d.Lists) {
		list := d.Lists[l]
		for i := range list {
			spots = append(spots, spot{&list[i], "", func() { d.Lists[l] = slices.Delete(list, i, i+1) }})
		}
	}
	for _, key := range slices.Sorted(maps.Keys(d.Shelves)) {
		spots = append(spots, spot{d.Shelves[key], key, func() { delete(d.Shelves, key) }})
	}
	return spots
}

// step makes a random change, and reports whether the rule accepts an edit that makes only this one,
// provided that no parts are equal.
func (d *depot) step() bool {
	s := pick(d.r, spotsOf(&d.depotOf)...)
	p := *s.part
	switch d.r.IntN(5) {
	case 0:
		s.part.Size = 100 + d.next()
		return s.key != "" || p.ID != 0 || p.Name != ""
	case 1:
		s.remove()
		return true
	case 2:
		d.insert(d.newPart(100 + d.next()))
		return true
	case 3:
		s.remove()
		isInList := d.insert(p)
		return p.ID != 0 || s.key == "" && isInList
	}
	d.r.Shuffle(len(d.Lists[0]), reflect.Swapper(d.Lists[0]))
	return true
}

func TestEditKeepsFieldsWithTheirTrueObject(t *testing.T) {
	r, results := rand.New(rand.NewPCG(7, 8)), map[bool]int{}
	for range 3000 {
		d := &depot{Lists: map[int][]part{0: {}, 1: {}}, Shelves: map[string]*part{}, r: r}
		for size := range 4 + r.IntN(4) {
			p := d.newPart(size)
			if p.ID != 0 || p.Name != "" {
				p.Size = r.IntN(2)
			}
			d.insert(p)
		}
		stored, old, oldKeys := wideJSON(t, d.depotOf), map[int]part{}, map[int]string{}
		for _, s := range spotsOf(&d.depotOf) {
			old[s.part.Self], oldKeys[s.part.Self] = *s.part, s.key
		}
		steps, isAccepted := 1+r.IntN(3), false
		for range steps {
			isAccepted = d.step()
		}

		got, err := edited(t, stored, func(v *depotOf[part]) { *v = d.depotOf })
		story := stored + " to " + wideJSON(t, d.depotOf)
		results[err == nil]++
		if steps == 1 {
			require.Equal(t, isAccepted, err == nil, "%s: %v", story, err)
		}
		if err != nil {
			require.ErrorContains(t, err, `/Self", which the type lacks`, story)
			continue
		}
		for _, s := range spotsOf(&d.depotOf) {
			before, isOld := old[s.part.Self]
			oldKey := oldKeys[s.part.Self]
			hasLostItsKey := oldKey != "" && s.key != "" && s.key != oldKey && before.ID == 0 && before != *s.part
			if !isOld || hasLostItsKey {
				s.part.Self = 0
			}
		}
		var result depotOf[widePart]
		require.NoError(t, json.Unmarshal([]byte(got), &result))
		require.Equal(t, wideJSON(t, d.depotOf), jsonOf(t, result), story)
	}
	require.Greater(t, results[true], 1500)
	require.Greater(t, results[false], 300)
}

func wideJSON(t *testing.T, d depotOf[part]) string { return jsonOf(t, depotOf[widePart](d)) }

func jsonOf(t *testing.T, value any) string {
	data, err := json.Marshal(value)
	require.NoError(t, err)
	return string(data)
}

func TestEditNamesThePathAndTheRemedy(t *testing.T) {
	type line struct{ Qty int }
	_, err := edited(t, `{"a/b":[{"Qty":1},{"Qty":5,"gift":true}]}`, func(m *map[string][]line) { (*m)["a/b"][1].Qty++ })
	require.EqualError(t, err, `the edit may have changed or replaced "/a~1b/1", and could lose or misplace "/a~1b/1/gift", `+
		"which the type lacks: declare the missing fields, or add Rest map[string]jsontext.Value `json:\",embed\"` to their struct")
}

func TestEditWithAFieldForTheRest(t *testing.T) {
	type line struct {
		Qty  int
		Rest map[string]jsontext.Value `json:",embed"`
	}
	for _, raw := range []string{`{"a":[null]}`, `"cut \ud83d"`, "\"caf\xe9\"", `{"a":1,"a":2}`} {
		stored := `[{"Qty":1, "x":` + raw + `}]`
		requireEdit(t, stored, func(l *[]line) { (*l)[0].Qty++ }, `[{"Qty":2,"x":`+raw+`}]`)
		requireEdit(t, stored, func(l *[]line) { (*l)[0] = line{Qty: 2} }, `[{"Qty":2}]`)
	}
}

func TestEditKeepsTheBytesOfAChangedElementBesideANewOne(t *testing.T) {
	type line struct {
		Qty, Price, Tax int
		Rest            map[string]jsontext.Value `json:",embed"`
	}
	requireEdit(t, `[{"qty":1,"price":null,"x":1}]`, func(l *[]line) { (*l)[0].Qty++; *l = append(*l, line{}) },
		`[{"qty":2,"price":null,"x":1},{"Qty":0,"Price":0,"Tax":0}]`)
}

func TestEditFailsIfTheValueOfAFieldMayBeInAnother(t *testing.T) {
	type post struct{ Title string }
	type page struct{ Draft, Live, Teaser *post }
	_, err := edited(t, `{"Draft":{"Title":"a","x":1}}`, func(p *page) { *p = page{Live: &post{"b"}} })
	require.ErrorContains(t, err, `may have moved "/Draft"`)
	_, err = edited(t, `{"Draft":{"Title":"a","x":1},"Live":{"Title":"b"},"Teaser":{"Title":"c"}}`,
		func(p *page) { *p = page{p.Live, p.Draft, &post{"d"}} })
	require.ErrorContains(t, err, `may have swapped "/Draft"`)
}

func TestEditTakesAnObjectWhoseIDIsGoneForRemoved(t *testing.T) {
	type record struct {
		Owner  item
		Deputy item `json:",omitzero"`
	}
	requireEdit(t, `{"Owner":{"ID":"a","hash":1},"Deputy":{"ID":"b","hash":2}}`, func(r *record) { *r = record{} }, `{"Owner":{"ID":""}}`)

	// An entry that is an object does not identify its map.
	type schema struct {
		Properties map[string]struct{ Type string }
	}
	requireEdit(t, `{"Properties":{"id":{"Type":"a"},"n":{"Type":"b","x":1}}}`, func(s *schema) { delete(s.Properties, "id") },
		`{"Properties":{"n":{"Type":"b","x":1}}}`)
}

func TestEditPrefersAnIDOfAnyTypeToTheName(t *testing.T) {
	type user struct {
		ID   [2]int
		Name string
	}
	const stored = `[{"ID":[1,2],"Name":"ann","x":1}]`
	requireEdit(t, stored, func(u *[]user) { (*u)[0].Name = "eve" }, `[{"ID":[1,2],"Name":"eve","x":1}]`)
	_, err := edited(t, stored, func(u *[]user) { (*u)[0] = user{[2]int{3, 4}, "ann"} })
	require.ErrorContains(t, err, "changed or replaced")
}

func TestEditAppliesTheRuleOnlyToUnknownFields(t *testing.T) {
	type account struct {
		ID    int
		Plan  plan
		Ratio float64
	}
	const rest = `"plan":"team","ratio":9007199254740993}`
	requireEdit(t, `{"a":{"id":1,`+rest+`}`, func(m *map[string]*account) { (*m)["a"].ID++ }, `{"a":{"id":2,`+rest+`}`)
	requireEdit(t, `[{"id":1,`+rest+`]`, func(l *[]account) { (*l)[0].ID++ }, `[{"id":2,`+rest+`]`)

	// Such an object does not hide one that has moved to its place.
	_, err := edited(t, `{"a":[{`+rest+`],"b":[{"Ratio":1,"x":1}]}`,
		func(m *map[string][]account) { *m = map[string][]account{"a": {{Ratio: 2}}} })
	require.ErrorContains(t, err, `may have moved "/b/0"`)
}

func TestEditSwapsWithAnObjectThatHasNoUnknownFields(t *testing.T) {
	const a = `{"ID":"a","x":1}`
	requireEdit(t, `{"p":`+a+`,"q":{"ID":"b","count":0}}`, func(m *map[string]item) { (*m)["p"], (*m)["q"] = (*m)["q"], (*m)["p"] },
		`{"p":{"ID":"b","count":0},"q":`+a+`}`)
}

func TestEditGivesTheSuccessorOfAMovedObjectNothing(t *testing.T) {
	const a = `{"ID":"a","x":1}`
	requireEdit(t, `{"p":`+a+`}`, func(m *map[string]item) { *m = map[string]item{"p": {ID: "b"}, "q": (*m)["p"]} }, `{"p":{"ID":"b"},"q":`+a+`}`)
}

func TestEditTakesNullForNoObject(t *testing.T) {
	requireEdit(t, `[{"N":1,"x":1},{"N":2,"x":2}]`, func(l *[]*struct{ N int }) { (*l)[0] = nil }, `[null,{"N":2,"x":2}]`)
}

func TestEditFailsIfAnObjectWithoutKnownFieldsMayHaveMoved(t *testing.T) {
	type task struct {
		Done bool `json:",omitempty"`
	}
	type board struct{ From, To []task }
	for _, stored := range []string{`{"From":[{"x":1}]}`, `{"From":[{"Done":true,"x":1}]}`} {
		_, err := edited(t, stored, func(b *board) { *b = board{To: []task{{!b.From[0].Done}}} })
		require.ErrorContains(t, err, "may have moved", stored)
	}
}

func TestEditTakesANilMapForAnEmptyOne(t *testing.T) {
	type users = map[string]struct{ Role string }
	type team struct{ Active, Former users }
	for _, left := range []users{nil, {}} {
		_, err := edited(t, `{"Active":{"ann":{"Role":"dev","x":1}}}`, func(v *team) { *v = team{left, users{"ann": {"none"}}} })
		require.ErrorContains(t, err, `may have moved "/Active/ann"`)
	}
}

func TestEditTellsAFieldFromAnEntry(t *testing.T) {
	type record struct {
		Look   struct{ Theme string } `json:",omitzero"`
		Labels map[string]string
	}
	var rest strings.Builder
	for i := range 100 {
		fmt.Fprintf(&rest, `,"f%d":1`, i)
	}
	others := `"Labels":{"look":"a"}` + rest.String()
	requireEdit(t, `{"look":{"Theme":"dark","x":1},`+others+`}`, func(r *record) { r.Look.Theme = "" }, `{"look":{"x":1},`+others+`}`)
}

func TestEditOfManyEntriesDecodesAFewTimes(t *testing.T) {
	type session struct {
		Device *struct{ Kind string } `json:",omitempty"`
		Seen   int
	}
	type user struct {
		Sessions map[int]*session `json:",omitempty"`
	}
	const size = 20
	stored := map[string]map[string]map[int]json.RawMessage{}
	for u := range size {
		sessions := map[int]json.RawMessage{}
		for s := range size {
			sessions[s] = fmt.Appendf(nil, `{"device":{"kind":"phone","os":1},"seen":%d,"ip":1}`, u*size+s)
		}
		stored[fmt.Sprint("u", u)] = map[string]map[int]json.RawMessage{"sessions": sessions}
	}
	for name, c := range map[string]struct {
		change func(sessions map[int]*session)
		left   int // the sessions of a user that keep their unknown field
	}{
		"half removed": {func(m map[int]*session) { maps.DeleteFunc(m, func(k int, _ *session) bool { return k%2 == 0 }) }, size / 2},
		"all removed":  {func(m map[int]*session) { clear(m) }, 0},
		"one replaced": {func(m map[int]*session) { delete(m, 0); m[size] = &session{} }, size - 1},
		"changed":      {func(m map[int]*session) { m[0].Seen--; m[1].Device = nil }, size},
	} {
		codec, decodings := typed.JSON[map[string]user](), 0
		decode := codec.Decode
		codec.Decode = func(data []byte) (map[string]user, error) {
			decodings++
			return decode(data)
		}
		got, err := editedWith(t, codec, jsonOf(t, stored), func(users *map[string]user) {
			for _, u := range *users {
				c.change(u.Sessions)
			}
		})
		require.NoError(t, err, name)
		require.Equal(t, c.left*size, strings.Count(got, `"ip"`), name)
		require.Less(t, decodings, 15, name)
	}
}

func TestEditTakesNoFieldForAnEntryOfAnotherMap(t *testing.T) {
	type text struct {
		Title   string
		Version int
	}
	type page struct {
		Draft, Live *text `json:",omitempty"`
		Tags        map[string]bool
	}
	for _, tag := range []string{"News", "Draft"} {
		_, err := edited(t, `{"Draft":{"Title":"T","Version":1,"x":1},"Tags":{"`+tag+`":true}}`, func(p *page) {
			p.Live, p.Draft = p.Draft, nil
			p.Live.Version++
		})
		require.ErrorContains(t, err, `may have moved "/Draft"`, tag)
	}
}
