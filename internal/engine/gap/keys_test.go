package gap

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// unionOf returns the set of the keys in a list that is separated by spaces.
func unionOf(list string) Keys {
	keys := strings.Fields(list)
	union := keysOf(keys[0])
	for _, key := range keys[1:] {
		union.add(new(keysOf(key)))
	}
	return union
}

func TestKeysMatchOnlySimilarPatterns(t *testing.T) {
	for _, c := range []struct{ keys, matches, excludes string }{
		{"user.ann", "> *.* *.ann user.>", "* user user.amy user.ann.> *.*.*"},
		{"user.ann user.bob", "user.amy user.Ben", "user used.ann user.cat user.anna user.ann.x"},
		{"job-17 job-18", "job-99 *", "config job-1 job-17.state"},
		{"a z", "A Z", "b y 1"},
		{"1x 2x", "_x ~x ü", "ax zx"},
		{"a.b.c.d", "a.b.c.*", "a.b.c a.b.c.e a.b.c.d.e"},
		{"a.b.c.d a.b.c.e", "a.b.c.any.thing", "a.b.d.d"},
		{"a.b.c.d.e.f.g.h.i", "a.b.c.d.e.f.g.h.other", "a.b.c.d.e.f.g.x.i"},
	} {
		union := unionOf(c.keys)
		for pattern := range strings.FieldsSeq(c.keys + " " + c.matches) {
			require.True(t, union.MayMatch(pattern), "%s in %s", pattern, c.keys)
		}
		for pattern := range strings.FieldsSeq(c.excludes) {
			require.False(t, union.MayMatch(pattern), "%s in %s", pattern, c.keys)
		}
	}
}

// Earlier releases have saved sets without shapes.
func TestUnionKeepsTheKeysOfASetWithoutShapes(t *testing.T) {
	shaped := keysOf("user.ann")
	shapeless := Keys{Key: keysOf("user.robert").Key}
	for _, pair := range [][2]Keys{{shaped, shapeless}, {shapeless, shaped}} {
		union := pair[0]
		union.add(&pair[1])
		require.True(t, union.MayMatch("user.ann"))
		require.True(t, union.MayMatch("user.robert"))
		require.False(t, union.MayMatch("order.>"))
	}
}
