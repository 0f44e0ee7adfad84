package natskv_test

import (
	"fmt"
	"io/fs"
	"maps"
	"math/rand/v2"
	"os"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/internal/testkit/testsize"
	"github.com/revkv/kv/natskv/internal/testutil"
	"github.com/revkv/kv/natskv/natskvtest"
	"github.com/revkv/kv/store/filestore/vfs/crashfs"
)

// A flakyTable is a view whose calls fail at random. An outage begins with a call that takes effect.
type flakyTable struct {
	rows    map[string]string
	random  *rand.Rand
	outage  int // further calls that fail without an effect
	isFixed bool
}

func (f *flakyTable) call(effect func() error) error {
	if f.outage > 0 && !f.isFixed {
		f.outage--
		return os.ErrClosed
	}
	err := effect()
	if f.random.IntN(6) == 0 && !f.isFixed {
		f.outage = f.random.IntN(4)
		return os.ErrDeadlineExceeded
	}
	return err
}

func (f *flakyTable) set(e kv.Entry) error {
	return f.call(func() error {
		f.rows[e.Key] = string(e.Value)
		return nil
	})
}

func (f *flakyTable) gone(key string) error {
	return f.call(func() error {
		if _, ok := f.rows[key]; !ok {
			return fs.ErrNotExist
		}
		delete(f.rows, key)
		return nil
	})
}

func TestViewIsExactAfterOutages(t *testing.T) {
	for name, open := range map[string]func(*testing.T) *kv.DB{
		"memory":    func(*testing.T) *kv.DB { return kv.New() },
		"directory": func(t *testing.T) *kv.DB { return testutil.OpenDirectory(t, crashfs.New()) },
		"cluster":   func(t *testing.T) *kv.DB { return natskvtest.Cluster(t) },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				db := open(t)
				defer db.Close()
				for seed := range testsize.Pick[uint64](40, 1000) {
					playOutages(t, db, seed)
				}
			})
		})
	}
}

func playOutages(t *testing.T, db *kv.DB, seed uint64) {
	ctx, random := t.Context(), rand.New(rand.NewPCG(seed, 0))
	b, err := db.CreateBucket(ctx, kv.Config{Bucket: "B", History: uint8(1 + random.IntN(4))})
	require.NoError(t, err)
	table := &flakyTable{rows: map[string]string{}, random: random}
	view := b.Copy("in.>", table.set, table.gone)
	requireExact := func() {
		want := map[string]string{}
		for e, err := range b.Entries(ctx, "in.>") {
			require.NoError(t, err)
			want[e.Key] = string(e.Value)
		}
		require.Equal(t, want, table.rows, "seed %d", seed)
	}
	for step := range 100 {
		key := fmt.Sprint([]string{"in.", "in.", "out."}[random.IntN(3)], random.IntN(3))
		switch random.IntN(16) {
		case 0, 1, 2, 3:
			_, err = b.PutString(ctx, key, fmt.Sprint(step))
		case 4:
			_, err = b.PutString(ctx, key, fmt.Sprint(step), kv.KeyTTL(time.Second))
		case 5, 6, 7:
			_, err = b.Delete(ctx, key)
		case 8:
			_, err = b.Purge(ctx, key)
		case 9:
			time.Sleep(1500 * time.Millisecond)
		case 10: // a restart, with a row of an earlier pattern
			table.rows["out.0"] = "old"
			position := view.Position()
			view = b.Copy("in.>", table.set, table.gone)
			view.Resume(position, maps.Keys(table.rows))
		default:
			if view.Update(ctx) == nil {
				requireExact()
			}
		}
		require.NoError(t, err, "seed %d", seed)
	}
	table.isFixed = true
	require.NoError(t, view.Update(ctx), "seed %d", seed)
	requireExact()
	require.NoError(t, db.DeleteBucket(ctx, "B"))
}
