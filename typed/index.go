package typed

import (
	"cmp"
	"reflect"
	"strings"

	"github.com/revkv/kv/internal/base/dense"
	"github.com/revkv/kv/internal/base/ranked"
	"github.com/revkv/kv/internal/base/shrink"
)

// An Index divides the rows of a [Map] into groups of type G, and sorts each group by an order of
// type O, and then by key. [Map.Index] returns one, and [Index.In] begins a query.
//
// An Index is derived from its Map, and nothing of it is stored. So it is as current as [Map.Get],
// whoever has changed the bucket. It is safe for concurrent use, and needs no Close.
type Index[T any, G comparable, O cmp.Ordered] struct {
	m     *Map[T]
	place func(value T, add func(group G, order O))

	mayHaveTimes bool // in its groups

	// The lock of the Map guards the remaining fields.
	groups     map[G]*group[T, G, O] // none is empty
	groupsPeak shrink.Peak
	writer     *ranked.Writer // of the groups

	// The index remembers where it has put each row, because a second call of place can give another
	// result. Most rows have one placement, which is in first, at the position of the row.
	first       []placement[T, G, O]
	further     map[*Row[T]][]placement[T, G, O]
	furtherPeak shrink.Peak

	add   func(G, O) // the argument of place; it appends to added
	added []addition[G, O]
}

type group[T any, G comparable, O cmp.Ordered] struct {
	name  G
	items ranked.Tree[item[T, O]]
}

type item[T any, O cmp.Ordered] struct {
	order O
	row   *Row[T]
}

func (a item[T, O]) Compare(b item[T, O]) int {
	if c := cmp.Compare(a.order, b.order); c != 0 || a.row == b.row {
		return c
	}
	return strings.Compare(a.row.Key, b.row.Key)
}

// A placement locates an item of a row. Its group is nil if the row is in none.
type placement[T any, G comparable, O cmp.Ordered] struct {
	group *group[T, G, O]
	order O
}

// An addition has the arguments of one call of add.
type addition[G comparable, O cmp.Ordered] struct {
	group G
	order O
}

// Index returns an index of the map. The function place is called once for each new value, and calls
// add with a group that the value belongs to, and with its order in that group:
//
//	byStatus := m.Index(func(j Job, add func(status string, due int64)) { add(j.Status, j.Due.UnixMilli()) })
//
// It may call add never, to omit the value, or several times, as for tags. A row appears in a group
// once for each distinct order. Groups are compared with ==, so a struct of several fields is a group
// too. To sort all rows, use one constant group, and to sort a group by key, a constant order.
//
// A [time.Time] in a group is compared by its instant, whatever its location. A pointer is equal only to
// itself, so the queries of a group with a pointer to a time fail with [kv.ErrInvalidOption].
//
// The function runs during reads of the map, and must not use the map or its indexes. It should depend
// only on the value: a row stays where it was added until its key changes. If it panics, the panic
// reaches every reader of the map until that key is rewritten or removed, as that of a decoder does.
//
// The next read of the map builds the index, which then lives as long as the map. So create each
// index once, not for each query. If a read is updating the map, Index waits for it.
func (m *Map[T]) Index[G comparable, O cmp.Ordered](place func(value T, add func(group G, order O))) *Index[T, G, O] {
	x := &Index[T, G, O]{m: m, place: place, mayHaveTimes: mayHaveTimes(reflect.TypeFor[G]()), writer: ranked.NewWriter()}
	x.add = func(group G, order O) { x.added = append(x.added, addition[G, O]{group, order}) }
	m.mirror.addIndex(x)
	return x
}

func (x *Index[T, G, O]) build() {
	x.groups = map[G]*group[T, G, O]{}
	x.first = make([]placement[T, G, O], len(x.m.rows))
	x.further = map[*Row[T]][]placement[T, G, O]{}
	for position := range x.m.rows {
		x.placeRow(position, func(g *group[T, G, O], it item[T, O]) { g.items.Stage(it) })
	}
	for _, g := range x.groups {
		g.items.Build(x.writer)
	}
}

func (x *Index[T, G, O]) extend() { x.first = append(x.first, placement[T, G, O]{}) }

func (x *Index[T, G, O]) enter(position int) {
	x.placeRow(position, func(g *group[T, G, O], it item[T, O]) { g.items.Insert(x.writer, it) })
}

// placeRow asks the user's function where a row belongs, records that, and calls insert for each place.
func (x *Index[T, G, O]) placeRow(position int, insert func(*group[T, G, O], item[T, O])) {
	row := x.m.rows[position]
	defer shrink.Reuse(&x.added)
	x.place(row.Value, x.add)
	for _, a := range x.added {
		g := x.groupNamed(a.group)
		if g == nil {
			continue
		}
		insert(g, item[T, O]{a.order, row})
		if p := (placement[T, G, O]{g, a.order}); x.first[position].group == nil {
			x.first[position] = p
		} else {
			x.further[row] = append(x.further[row], p)
		}
	}
}

// groupNamed finds or creates a group. It returns nil for a name with a NaN, which no query could
// select, and which could never be deleted from a Go map.
func (x *Index[T, G, O]) groupNamed(name G) *group[T, G, O] {
	name, _ = x.normalize(name) // queries report the error
	if g := x.groups[name]; g != nil {
		return g
	}
	g := &group[T, G, O]{name: name}
	if g.name != name {
		return nil
	}
	x.groups[name] = g
	return g
}

func (x *Index[T, G, O]) leave(position int) {
	row, first := x.m.rows[position], x.first[position]
	if first.group == nil {
		return
	}
	x.deleteItem(row, first)
	x.first[position] = placement[T, G, O]{}
	if further, ok := x.further[row]; ok {
		for _, p := range further {
			x.deleteItem(row, p)
		}
		delete(x.further, row)
		x.further = shrink.Map(x.further, &x.furtherPeak)
	}
}

func (x *Index[T, G, O]) deleteItem(row *Row[T], p placement[T, G, O]) {
	p.group.items.Delete(x.writer, item[T, O]{p.order, row})
	if p.group.items.Len() == 0 {
		delete(x.groups, p.group.name)
		x.groups = shrink.Map(x.groups, &x.groupsPeak)
	}
}

func (x *Index[T, G, O]) cut(position int) { x.first = dense.Cut(x.first, position) }
