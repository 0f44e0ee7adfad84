package shred

import (
	"strconv"
	"strings"
)

// A shred covers all earlier data of its bucket's name in its own database. But marks also travel, in
// exports and backups, and can arrive in a database whose bucket of that name is unrelated: an export
// of staging replaces production. So a mark that leaves its database is bound to the bucket in which it
// was made, its origin. A bound mark covers only the data that it came with:
//
//	in a repository                  the points of its origin
//	in a rollback, refill or import  its origin, and what may be a copy of the same data
//
// The second rule is wider, because an export does not say which bucket it is from, and these commands
// report what they leave out.
//
// The tables of bound marks have the origin before their shape, as in "1797948000104836211:..>". A
// plus sign follows the number of a copy.

// An Origin identifies a bucket.
type Origin struct {
	Began  int64 // when it was created, or last restored; 0 if that is unknown
	IsCopy bool  // it can have older data, from an import or a restore
}

// UnknownOrigin is that of the marks in the exports of earlier releases.
var UnknownOrigin = Origin{IsCopy: true}

// mayHave reports whether a revision of an unknown bucket can be one of o, given its time.
func (o Origin) mayHave(created int64) bool { return o.IsCopy || o.Began <= created }

func (o Origin) tableName(shape string) string {
	name := strconv.FormatInt(o.Began, 10)
	if o.IsCopy {
		name += "+"
	}
	return name + ":" + shape
}

// parseTableName is the inverse of Origin.tableName. The name of an unbound table is its shape.
func parseTableName(name string) (shape string, o Origin, isBound bool) {
	origin, shape, isBound := strings.Cut(name, ":")
	if !isBound {
		return name, Origin{}, false
	}
	origin, o.IsCopy = strings.CutSuffix(origin, "+")
	o.Began, _ = strconv.ParseInt(origin, 10, 64)
	return shape, o, true
}

// Bound returns the marks as they leave the database of a bucket. Those that are bound already keep
// their origins.
func (ms Marks) Bound(o Origin) Marks {
	bound, unbound := Marks{}, ms.Unbound()
	for name, t := range ms {
		if shape, _, isBound := parseTableName(name); isBound {
			bound[name] = t
			unbound[shape] = unbound[shape].filter(func(h hash, m Mark) bool {
				same, found := t.find(h)
				return !found || same.At != m.At
			})
		}
	}
	o.IsCopy = o.IsCopy || len(unbound.Before(o.Began)) > 0 // these are from its deleted namesakes
	added := Marks{}
	for shape, t := range unbound {
		if len(t) > 0 {
			added[o.tableName(shape)] = t
		}
	}
	return Union(bound, added)
}

// MadeIn returns the marks that are bound to the origin that began at a time, as that bucket has them.
func (ms Marks) MadeIn(began int64) Marks {
	var tables []Marks
	for name, t := range ms {
		if shape, o, _ := parseTableName(name); o.Began != 0 && o.Began == began {
			tables = append(tables, Marks{shape: t})
		}
	}
	return Union(tables...)
}

// Unbound returns the marks that have never left their database.
func (ms Marks) Unbound() Marks {
	unbound := Marks{}
	for name, t := range ms {
		if _, _, isBound := parseTableName(name); !isBound {
			unbound[name] = t
		}
	}
	return unbound
}

// Bound returns the record with [Marks.Bound], or nil for nil.
func (r *Record) Bound(o Origin) *Record {
	if r == nil {
		return nil
	}
	return &Record{Marks: r.Marks.Bound(o), Revisions: r.Revisions}
}
