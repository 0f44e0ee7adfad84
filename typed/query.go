package typed

import (
	"cmp"
	"context"
	"fmt"
	"iter"

	"github.com/revkv/kv"
	"github.com/revkv/kv/internal/base/prefetch"
	"github.com/revkv/kv/internal/base/ranked"
)

// A Query selects rows of one group of an [Index]. Its methods return changed copies, and their
// sequence does not matter. A Query can be kept and shared: each call of [Query.Count], and each loop
// over [Query.Rows], reads the current state.
type Query[T any, G comparable, O cmp.Ordered] struct {
	index *Index[T, G, O]
	group G

	from, until O
	afterOrder  O
	afterKey    string
	limit       int

	hasRange, hasLimit, isReverse bool
}

// In returns a query for the rows of a group, in ascending order. The group need not exist.
func (x *Index[T, G, O]) In(group G) Query[T, G, O] { return Query[T, G, O]{index: x, group: group} }

// Between selects the rows whose order is in the half-open range [from, until), also with
// [Query.Reverse]. If from is greater than until, the query fails with [kv.ErrInvalidOption].
func (q Query[T, G, O]) Between(from, until O) Query[T, G, O] {
	q.from, q.until, q.hasRange = from, until, true
	return q
}

// After selects the rows that follow a row with this order and key, in the direction of the query.
// That row need not exist. Use it with [Query.Limit] for pagination: pass the order and the key of the
// last row of the previous page. An empty key selects the first page, whatever the order.
func (q Query[T, G, O]) After(order O, key string) Query[T, G, O] {
	q.afterOrder, q.afterKey = order, key
	return q
}

// Reverse lists the rows in descending order.
func (q Query[T, G, O]) Reverse() Query[T, G, O] {
	q.isReverse = true
	return q
}

// Limit selects at most the first n rows. Unless n is positive, the query fails with
// [kv.ErrInvalidOption].
func (q Query[T, G, O]) Limit(n int) Query[T, G, O] {
	q.limit, q.hasLimit = n, true
	return q
}

// Rows lists the selected rows from a snapshot, which it takes when the loop begins. The snapshot has
// all writes of a batch or none. The loop may write to the bucket and run other queries, and pays only
// for the rows that it reads. All readers share the values: treat what they point to as read-only.
//
// A value that cannot be decoded is in no group. While the map has one, each query ends with the
// [*ValueError] of the first such key, after its rows. A loop that breaks does not get that far, so
// read a single row with a [Query.Limit] of 1. Any other error comes instead of the rows.
func (q Query[T, G, O]) Rows(ctx context.Context) iter.Seq2[Row[T], error] {
	return func(yield func(Row[T], error) bool) {
		var s selection[T, O]
		var pin *ranked.Pin
		err := q.read(ctx, func(current selection[T, O]) { s, pin = current, q.index.writer.Pin() })
		if pin != nil {
			defer pin.Release()
		}
		if s.list(q.isReverse, yield) && err != nil {
			yield(Row[T]{}, err)
		}
	}
}

// Count returns the number of rows that [Query.Rows] would list, and the same error. It takes constant
// time for a whole group, and logarithmic time for a part.
func (q Query[T, G, O]) Count(ctx context.Context) (n int, err error) {
	err = q.read(ctx, func(s selection[T, O]) { n = s.until - s.from })
	return n, err
}

// read calls f while the index is current and cannot change, unless the group is empty.
func (q *Query[T, G, O]) read(ctx context.Context, f func(selection[T, O])) error {
	if q.hasLimit && q.limit <= 0 {
		return &kv.OptionError{Op: "query", Option: "Limit", Reason: fmt.Sprintf("is %d, the minimum is 1", q.limit)}
	}
	if cmp.Less(q.until, q.from) {
		return &kv.OptionError{Op: "query", Option: "Between", Reason: fmt.Sprintf("ends at %#v, which is before %#v", q.until, q.from)}
	}
	name, err := q.index.normalize(q.group)
	if err != nil {
		return err
	}
	mirror := q.index.m.mirror
	return mirror.read(ctx, func() error {
		if g := q.index.groups[name]; g != nil {
			f(q.selectIn(&g.items))
		}
		return mirror.firstInvalid()
	})
}

// A selection is the items of a group that have ranks in [from, until).
type selection[T any, O cmp.Ordered] struct {
	items       ranked.Tree[item[T, O]]
	from, until int
}

func (q *Query[T, G, O]) selectIn(items *ranked.Tree[item[T, O]]) selection[T, O] {
	from, until := 0, items.Len()
	if q.hasRange {
		from = items.Rank(func(it item[T, O]) bool { return cmp.Less(it.order, q.from) })
		until = items.Rank(func(it item[T, O]) bool { return cmp.Less(it.order, q.until) })
	}
	if q.afterKey != "" {
		last := item[T, O]{q.afterOrder, &Row[T]{Key: q.afterKey}}
		if q.isReverse {
			until = min(until, items.Rank(func(it item[T, O]) bool { return it.Compare(last) < 0 }))
		} else {
			from = max(from, items.Rank(func(it item[T, O]) bool { return it.Compare(last) <= 0 }))
		}
	}
	n := max(until-from, 0)
	if q.hasLimit {
		n = min(n, q.limit)
	}
	if q.isReverse {
		return selection[T, O]{*items, until - n, until}
	}
	return selection[T, O]{*items, from, from + n}
}

// list yields the rows, and reports whether the loop wants more.
func (s selection[T, O]) list(isReverse bool, yield func(Row[T], error) bool) bool {
	for s.from < s.until {
		var run []item[T, O]
		if isReverse {
			run = s.items.Last(s.from, s.until)
			s.until -= len(run)
		} else {
			run = s.items.First(s.from, s.until)
			s.from += len(run)
		}
		for _, it := range run {
			prefetch.Value(it.row) // BenchmarkIndex in the module bench
		}
		for i := range run {
			if isReverse {
				i = len(run) - 1 - i
			}
			if !yield(*run[i].row, nil) {
				return false
			}
		}
	}
	return true
}
