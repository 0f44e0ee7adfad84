package replica

import (
	"testing"

	"github.com/stretchr/testify/assert"
)

func TestKeySet(t *testing.T) {
	set := newKeySet([]string{"a.*", "b.>"})
	for pattern, want := range map[string]struct{ covers, overlaps bool }{
		"a.1": {true, true}, "b.*.c": {true, true},
		">": {false, true}, "a.>": {false, true}, "*.1": {false, true},
		"a": {}, "b": {}, "a.1.2": {}, "c.>": {},
	} {
		assert.Equal(t, want.covers, set.covers([]string{pattern}), pattern)
		assert.Equal(t, want.overlaps, set.overlaps([]string{pattern}), pattern)
	}
}
