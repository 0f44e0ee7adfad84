package typed

import (
	"context"
	"iter"
	"reflect"
	"sort"
)

// A Group is a group of an [Index], with the number of its rows.
type Group[G comparable] struct {
	Name  G // the argument of [Index.In]; the times in it are in UTC
	Count int
}

// Groups lists the groups that have rows, from a snapshot that it takes when the loop begins. Each count
// is that of [Query.Count] for the whole group. The names ascend: times by their instant, false before
// true, and structs and arrays by their first part that differs. Pointers have no order.
//
// The loop may write to the bucket and run other queries. Errors are those of [Query.Rows]: while the map
// has a value that cannot be decoded, its [*ValueError] follows the groups.
func (x *Index[T, G, O]) Groups(ctx context.Context) iter.Seq2[Group[G], error] {
	return func(yield func(Group[G], error) bool) {
		var groups []Group[G]
		err := x.m.mirror.read(ctx, func() error {
			all := make([]Group[G], 0, len(x.groups))
			for name, g := range x.groups {
				if _, err := x.normalize(name); err != nil {
					return err
				}
				all = append(all, Group[G]{name, g.items.Len()})
			}
			groups = all
			return x.m.mirror.firstInvalid()
		})
		name := func(i int) reflect.Value { return reflect.ValueOf(&groups[i].Name).Elem() }
		sort.Slice(groups, func(i, j int) bool { return compareNames(name(i), name(j)) < 0 })
		for _, g := range groups {
			if !yield(g, nil) {
				return
			}
		}
		if err != nil {
			yield(Group[G]{}, err)
		}
	}
}
