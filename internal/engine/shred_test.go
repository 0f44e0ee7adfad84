package engine

import (
	"math"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/internal/base/subject"
)

func TestShredIncludesAKeyThatIsWrittenAfterItsSearch(t *testing.T) {
	e, patterns := inMemory(Config{Depth: 1}), []subject.Pattern{patternOf(t, "user.*")}
	x := &erasure{pattern: subject.All, matches: subject.MatchAny(patterns), last: math.MaxUint64, shreds: true}
	require.NoError(t, e.collectShredded(t.Context(), x, patterns))
	put(t, e, "user.late", 0)
	put(t, e, "other", 0)
	_, err := e.purgeAndMark(t.Context(), x, patterns)
	require.NoError(t, err)
	require.False(t, isValue(e.Newest("user.late")))
	require.True(t, isValue(e.Newest("other")))
}

func TestKeyThatSeveralPatternsMatchGetsOneMarker(t *testing.T) {
	e := inMemory(Config{Depth: 1})
	written := put(t, e, "user.1", 0)
	last, err := e.Shred(t.Context(), []subject.Pattern{patternOf(t, "user.1"), patternOf(t, "user.*")})
	require.NoError(t, err)
	require.Equal(t, written+1, last)
}

func TestErasureKeepsALoadFromRestoringEvictedValues(t *testing.T) {
	const size = 1000
	for _, erased := range [][]string{{"a.*"}, {"a.1", "a.2", "a.3"}} {
		e := inMemory(Config{Depth: 1, MaxBytes: 3 * size / 2, Evict: true})
		evicted, err := e.RecordEvictions(t.Context())
		require.NoError(t, err)
		evicted.Cover(math.MaxUint64)
		for _, key := range []string{"b", "a.1", "a.2", "a.3", "last"} {
			commit(t, e, putOfSize(key, size))
		}
		var patterns []subject.Pattern
		for _, text := range erased {
			patterns = append(patterns, patternOf(t, text))
		}
		require.NoError(t, e.ForgetEvictions(t.Context(), 3, patterns...))
		for key, remains := range map[string]bool{"b": true, "a.1": false, "a.2": false, "a.3": true} {
			require.Equal(t, remains, evicted.Of(key) != nil, "%s after the erasure of %v", key, erased)
		}
		evicted.Close()
	}
}
