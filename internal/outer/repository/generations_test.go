package repository

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
)

func TestGenerationsOfALine(t *testing.T) {
	at := func(number uint64) time.Time { return entry{id: id{number, int64(number)}}.time() }
	// chainOf returns a chain with the points from first to last, which are partial before complete.
	chainOf := func(heldBelow, first, complete, last uint64) *listing {
		l := &listing{id: id{first, int64(first)}, heldBelow: heldBelow}
		for n := first; n <= last; n++ {
			l.points = append(l.points, entry{id: id{n, int64(n)}, partial: n < complete})
		}
		return l
	}
	first := Generation{First: at(1), Complete: at(1), Last: at(2)}
	tests := map[string]struct {
		line line
		want []Generation
	}{
		"chains of one database": {
			line{chainOf(0, 1, 1, 1), chainOf(0, 2, 2, 2)},
			[]Generation{first},
		},
		"a replacement that begins with partial points": {
			line{chainOf(0, 1, 1, 2), chainOf(3, 3, 9, 4), chainOf(3, 5, 6, 7)},
			[]Generation{first, {First: at(3), Complete: at(6), Last: at(7)}},
		},
		"only partial points": {
			line{chainOf(0, 1, 1, 2), chainOf(3, 3, 9, 4)},
			[]Generation{first, {First: at(3), Complete: at(4), Last: at(4)}},
		},
		"pruned points after a replacement": {
			line{chainOf(0, 1, 1, 2), chainOf(3, 4, 4, 4)},
			[]Generation{first, {First: at(4), Complete: at(4), Last: at(4), LacksStart: true}},
		},
		"deleted points before a replacement": {
			line{chainOf(0, 1, 1, 2), chainOf(4, 4, 4, 4)},
			[]Generation{{First: at(1), Complete: at(1), Last: at(2), LacksEnd: true}, {First: at(4), Complete: at(4), Last: at(4)}},
		},
	}
	for name, test := range tests {
		assert.EqualExportedValues(t, test.want, test.line.generations(), name)
	}
}
