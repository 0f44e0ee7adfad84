package reservation

import (
	"context"
	"math/rand/v2"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/internal/subject"
)

// A Set contains exactly the keys that one of its patterns matches.
func TestSetLikeList(t *testing.T) {
	keys := []string{"a", "a.a", "a.b", "a.b.c", "b", "b.a", "b.b", "c", "c.c"}
	bounds := append([]string{"", "", "a.c"}, keys...)
	texts := []string{">", ">", "*", "a.>", "*.b", "b.a"}
	for seed := range uint64(300) {
		random := rand.New(rand.NewPCG(seed, 0))
		pick := func(list []string) string { return list[random.IntN(len(list))] }
		var set Set
		var patterns []subject.Pattern
		for range 8 {
			before := set.filter(keys)
			p, _ := subject.Parse(pick(texts))
			p = p.Within(pick(bounds), pick(bounds))
			patterns = append(patterns, p)
			grew := set.AddRange(p)
			require.False(t, set.AddRange(p))

			want := slices.DeleteFunc(slices.Clone(keys), func(key string) bool {
				return !slices.ContainsFunc(patterns, func(p subject.Pattern) bool { return p.Match(key) })
			})
			require.Equal(t, want, set.filter(keys), "seed %d", seed)
			require.True(t, grew || slices.Equal(before, want), "seed %d", seed)
		}
	}
}

func (s *Set) filter(keys []string) []string {
	return slices.DeleteFunc(slices.Clone(keys), func(key string) bool { return !s.Contains(key) })
}

func setOf(key string) *Set {
	s := new(Set)
	s.AddKey(key)
	return s
}

// Conflicting claims are granted in order, ordinary writes come first, and other claims never wait.
func TestOrder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var table Table
		ctx := t.Context()
		running, err := table.Reserve(ctx, setOf("a"), []string{"a"})
		require.NoError(t, err)
		_, found := table.Reserved([]string{"b", "a"}, nil)
		require.True(t, found)
		_, found = table.Reserved([]string{"a"}, running)
		require.False(t, found)

		granted := make(chan string, 5)
		start := func(name string, claim func() (*Claim, error)) {
			go func() {
				if c, err := claim(); err == nil {
					granted <- name
					c.Release()
				}
			}()
			synctest.Wait()
		}
		soon, cancel := context.WithTimeout(ctx, time.Second)
		defer cancel()
		start("first", func() (*Claim, error) { return table.Reserve(ctx, setOf("a"), []string{"a"}) })
		start("impatient", func() (*Claim, error) { return table.Reserve(soon, setOf("a"), []string{"a"}) })
		start("second", func() (*Claim, error) { return table.Reserve(ctx, setOf("a"), nil) })
		start("write", func() (*Claim, error) { return table.Admit(ctx, []string{"a"}) })
		start("other", func() (*Claim, error) { return table.Reserve(ctx, setOf("b"), []string{"b"}) })
		require.Error(t, table.Yield(soon, nil, []string{"a"}))
		synctest.Wait()

		running.Release()
		require.Equal(t, []string{"other", "write", "first", "second"}, []string{<-granted, <-granted, <-granted, <-granted})
		synctest.Wait()
		require.False(t, table.IsActive())
		require.Zero(t, table.queue.Len())
	})
}
