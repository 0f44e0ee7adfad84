package reservation

import (
	"context"
	"math/rand/v2"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/internal/base/subject"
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
			covered := set.covers(p)
			middle := pick(bounds) // ranges that touch are merged
			set.AddRange(p.Within("", middle))
			set.AddRange(p.Within(middle, ""))
			require.True(t, set.covers(p) || p.Until != "" && p.Until <= p.From, "seed %d", seed)

			want := slices.DeleteFunc(slices.Clone(keys), func(key string) bool {
				return !slices.ContainsFunc(patterns, func(p subject.Pattern) bool { return p.Match(key) })
			})
			require.Equal(t, want, set.filter(keys), "seed %d", seed)
			require.True(t, !covered || slices.Equal(before, want), "seed %d", seed)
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

// granted returns the granted claim of a transaction that reads one key.
func granted(t *testing.T, table *Table, key string, writes ...string) *Claim {
	c := table.NewTransaction()
	require.NoError(t, c.Grant(t.Context(), setOf(key), writes))
	return c
}

func isReserved(table *Table, key string, own *Claim) bool {
	_, found := table.Reserved([]string{"other", key}, own)
	return found
}

// Conflicting claims are granted in order, ordinary writes come first, and other claims never wait.
func TestOrder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var table Table
		ctx := t.Context()
		running := granted(t, &table, "a", "a")

		order := make(chan string, 5)
		start := func(name string, c *Claim, wait func(*Claim) error) {
			go func() {
				defer c.Release()
				if wait(c) == nil {
					order <- name
				}
			}()
			synctest.Wait()
		}
		grant := func(ctx context.Context, key string, writes ...string) func(*Claim) error {
			return func(c *Claim) error { return c.Grant(ctx, setOf(key), writes) }
		}
		soon, cancel := context.WithTimeout(ctx, time.Second)
		defer cancel()
		start("first", table.NewTransaction(), grant(ctx, "a", "a"))
		start("impatient", table.NewTransaction(), grant(soon, "a", "a"))
		start("second", table.NewTransaction(), grant(ctx, "a"))
		start("write", table.NewWriter([]string{"a"}), func(c *Claim) error { return c.Admit(ctx) })
		start("other", table.NewTransaction(), grant(ctx, "b", "b"))
		require.Error(t, table.Yield(soon, nil, []string{"a"}))
		require.Error(t, table.Pass(soon, []string{"a"}, func() { t.Error("started") }))
		synctest.Wait()

		running.Release()
		require.Equal(t, []string{"other", "write", "first", "second"}, []string{<-order, <-order, <-order, <-order})
		synctest.Wait()
		require.False(t, table.IsActive())
		require.Zero(t, table.transactions.Len()+table.writers.Len()+cap(table.granted))
	})
}

// Of two transactions that have come to read the same key, the older may write it. A claim keeps its
// age in later attempts.
func TestOlderClaimWins(t *testing.T) {
	var table Table
	older, younger := granted(t, &table, "a"), granted(t, &table, "b")
	require.NoError(t, older.Grant(t.Context(), setOf("a"), nil))
	younger.AddKey("c")
	older.AddKey("c")
	require.False(t, isReserved(&table, "c", older))
	require.True(t, isReserved(&table, "c", younger))
	require.True(t, isReserved(&table, "b", nil))
	require.False(t, younger.IsOldest())
	older.Release()
	require.False(t, isReserved(&table, "c", younger))
	require.True(t, younger.IsOldest())
}

// Overlapping transactions do not starve a writer: it waits for the older ones only.
func TestWriterIgnoresYoungerClaims(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var table Table
		older := granted(t, &table, "a")
		writer := table.NewWriter([]string{"a"})
		granted(t, &table, "b").AddKey("a")
		time.AfterFunc(time.Second, older.Release)
		began := time.Now()
		require.NoError(t, writer.Admit(t.Context()))
		require.Equal(t, time.Second, time.Since(began))
	})
}

// An announcement makes writers wait only until the transaction knows what it has read, or ends.
func TestAnnouncement(t *testing.T) {
	for name, end := range map[string]func(*Claim){
		"AddRange": func(c *Claim) { c.AddRange(subject.All.Within("", "c")) },
		"AddKey":   func(c *Claim) { c.AddKey("b") },
		"Release":  (*Claim).Release,
	} {
		synctest.Test(t, func(t *testing.T) {
			var table Table
			c := granted(t, &table, "a")
			c.Announce(subject.All.Within("", "e").Match)
			require.False(t, isReserved(&table, "e", nil))
			time.AfterFunc(time.Second, func() { end(c) })
			began := time.Now()
			require.NoError(t, table.Pass(t.Context(), []string{"d"}, func() {}))
			require.Equal(t, time.Second, time.Since(began), name)
			require.Equal(t, name != "Release", isReserved(&table, "b", nil), name)
		})
	}
}

// Overlapping writers do not starve a transaction: it waits only for those that were there before.
func TestTransactionIgnoresLaterWriters(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var table Table
		c := table.NewTransaction()
		time.AfterFunc(time.Second, table.NewWriter([]string{"a"}).Release)
		time.AfterFunc(time.Millisecond, func() { table.NewWriter([]string{"a"}) })
		began := time.Now()
		require.NoError(t, c.Grant(t.Context(), setOf("a"), nil))
		require.Equal(t, time.Second, time.Since(began))
	})
}

// A claim reports each change of a reserved key once. After its release it can vouch for nothing.
func TestDisturbance(t *testing.T) {
	var table Table
	c := granted(t, &table, "a")
	table.NoteChange("a")
	require.False(t, c.IsUndisturbed())
	require.True(t, c.IsUndisturbed())
	c.Release()
	require.False(t, c.IsUndisturbed())
}
