package streamcfg

import (
	"testing"

	"github.com/stretchr/testify/assert"
)

func TestTransform(t *testing.T) {
	for _, row := range []struct{ source, destination, subject, want string }{
		{">", "all.>", "$KV.B.a.b", "all.$KV.B.a.b"},
		{"$KV.B.*.*", "car.$2.{{ wildcard(1) }}", "$KV.B.7.speed", "car.speed.7"},
		{"$KV.*.>", "x.$1.>", "$KV.B.a.b", "x.B.a.b"},
		{"$KV.B.a", "x", "$KV.B.a", "x"},
		{"$KV.B.*", "x.$1", "$KV.B.a.b", ""},
	} {
		assert.Equal(t, row.want, NewTransform(row.source, row.destination).Apply(row.subject), row)
	}
	for _, row := range [][2]string{
		{">", "x"}, {">", "x.>.>"}, {"*", "x.>"}, {"*", "x.*"}, {"*", "x.$2"}, {"*", "x.$0"}, {"a..b", "x"},
		{"*", "x..y"}, {"*", "x y"}, {"*", "{{partition(3,1)}}"}, {"*", ""},
	} {
		assert.Nil(t, NewTransform(row[0], row[1]), row)
	}
}
