package proof

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/kvtest"
	"github.com/revkv/kv/store/storetest"
)

// TestNotWritten runs random operations on a store that fails about a third of its appends. The
// database continues as if the failed operations had never been called.
func TestNotWritten(t *testing.T) {
	for name, newDisk := range disks {
		t.Run(name, func(t *testing.T) {
			failures := 0
			for i := range *runs {
				synctest.Test(t, func(t *testing.T) { failures += failSometimes(t, *seed+uint64(i), newDisk()) })
			}
			require.Greater(t, failures, *runs)
		})
	}
}

func failSometimes(t *testing.T, seed uint64, disk *storetest.Disk) (failures int) {
	full := errors.New("the disk is full")
	m := NewModel(time.Now())
	p := onStore(t, disk)
	profile := Profile{Skip: []string{"copy-bucket"}, Evict: evictsAt(seed)}
	g := Generator{Model: m, Choose: Random(seed), Profile: profile}
	for range 100 {
		op := g.Next()
		switch op.Do {
		case "update-bucket", "create-or-update-bucket", "sleep", "reopen":
			disk.Fail(storetest.Append, 1, nil) // these append several times, and cannot be undone
		default:
			if g.oneIn(3) {
				disk.Fail(storetest.Append, 1, full)
			}
		}
		got := p.Do(op)
		if got == notWritten {
			failures++
			continue
		}
		want := m.Do(op)
		require.True(t, same(op, want, got), "seed %d: %v: got %s, want %s", seed, op, got, want)
	}
	require.Equal(t, Contents(m), Contents(p), "seed %d", seed)
	require.Equal(t, "ok", p.Do(kvtest.Op{Do: "reopen"}))
	m.Do(kvtest.Op{Do: "reopen"})
	require.Equal(t, Contents(m), Contents(p), "seed %d, reopened", seed)
	return failures
}
