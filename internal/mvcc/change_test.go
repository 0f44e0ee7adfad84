package mvcc

import (
	"fmt"
	"math"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/internal/rule"
	"github.com/revkv/kv/store"
)

// A planning is a change to an index, without an engine. Each version has ten bytes.
type planning struct {
	change
	index index
}

// plan returns a planning whose index has a put of each key.
func plan(depth int, keys ...string) *planning {
	p := new(planning)
	p.index.init()
	p.index.depth = depth
	for _, key := range keys {
		v := p.version(key, store.Put)
		v.older.Store(p.index.newest(key))
		p.index.link(hashOf(key), v, v.older.Load())
		p.index.published.Store(v.Revision)
	}
	return p
}

func (p *planning) version(key string, op store.Operation) *Version {
	revision := p.index.published.Load() + uint64(len(p.added)) + 1
	return &Version{Key: key, Op: op, Revision: revision, Size: uint32(10 - len(key))}
}

func (p *planning) write(op store.Operation, keys ...string) {
	for _, key := range keys {
		p.add(p.version(key, op), p.headOf(key), p.index.depth)
	}
}

func (p *planning) headOf(key string) *Version { return p.head(&p.index, hashOf(key), key) }

func (p *planning) historyOf(key string) []uint64 {
	return appendRevisions(nil, slices.Collect(p.history(p.headOf(key))))
}

func TestChangeTrimsLinkedAndPlannedVersions(t *testing.T) {
	p := plan(2, "a", "b", "a")
	p.write(store.Put, "a", "a", "a")
	require.Equal(t, []uint64{6, 5}, p.historyOf("a"))
	require.Equal(t, []uint64{1, 3, 4}, appendRevisions(nil, p.dropped))
	require.Zero(t, p.growth)

	p.write(store.Purge, "a")
	p.write(store.Put, "a", "b")
	require.Equal(t, []uint64{8, 7}, p.historyOf("a"))
	require.Equal(t, []uint64{9, 2}, p.historyOf("b"))
	require.EqualValues(t, 10, p.growth)
	require.Equal(t, 3, p.index.counts.Values, "planning only reads the index")
}

func TestChangeRollsBack(t *testing.T) {
	for _, others := range []int{0, 2 * fewKeys} {
		p := plan(1, "a")
		for i := range others {
			p.write(store.Put, fmt.Sprint(i))
		}
		p.write(store.Put, "a")
		before, history := p.savepoint(), p.historyOf("a")
		p.write(store.Put, "a", "b", "a", "b", "c")
		p.rollBack(before)
		require.Equal(t, before, p.savepoint())
		require.Equal(t, history, p.historyOf("a"))
		require.Nil(t, p.headOf("b"))
	}
}

func TestChangeEvictsOldestVersions(t *testing.T) {
	p := plan(2, "a", "b", "c", "a", "c")
	p.write(store.Put, "c", "b") // trims 3
	p.evict(&p.index, 20, 50)
	require.Empty(t, p.historyOf("a"))
	require.Equal(t, []uint64{7}, p.historyOf("b"))
	require.Equal(t, []uint64{6}, p.historyOf("c"))

	p.write(store.Put, "d")
	p.evict(&p.index, 20, 20)
	p.finish(5)
	require.Equal(t, []uint64{3, 1, 4, 5}, appendRevisions(nil, p.lost), "their keys get no new version")
	require.Equal(t, []uint64{2, 6}, appendRevisions(nil, p.dropped))
	require.EqualValues(t, 7, p.floor, "a watcher may receive 6 before its removal")
}

func TestChangeEvictsOneBatchOfALargeExcess(t *testing.T) {
	var keys []string
	for i := range 3 * maxBatch {
		keys = append(keys, fmt.Sprint(i))
	}
	p := plan(1, keys...)
	p.evict(&p.index, 10, math.MaxInt64)
	p.evict(&p.index, 10, math.MaxInt64) // for the next commit of the group
	require.Len(t, p.dropped, maxBatch)
}

func TestRejectedCommitRetainsNoMemory(t *testing.T) {
	onDisk, _ := durable(Config{Depth: 1})
	for _, e := range []*Engine{inMemory(Config{Depth: 1}), onDisk} {
		writes := make([]Write, 10*maxBatch)
		for i := range writes {
			writes[i] = Write{Op: store.Put, Key: fmt.Sprint(i)}
		}
		writes[len(writes)-1].If = rule.IfKept
		_, err := e.Commit(t.Context(), writes)
		require.IsType(t, new(Rejection), err)
		require.Zero(t, cap(e.next.added))
		require.Nil(t, e.next.byKey)
	}
}
