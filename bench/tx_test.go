package bench

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
	bolt "go.etcd.io/bbolt"

	"github.com/revkv/kv"
)

// A transfer moves money from one account to another.
type transfer func(from, to []byte) error

func add(balance []byte, n int64) []byte {
	return binary.LittleEndian.AppendUint64(nil, uint64(int64(binary.LittleEndian.Uint64(balance))+n))
}

func accounts() (names [][]byte) {
	for i := range 10000 {
		names = append(names, fmt.Appendf(nil, "account.%06d", i))
	}
	return names
}

func kvTransfers(b *testing.B, sync syncPolicy) transfer {
	db, err := openDB(options{dir: b.TempDir(), sync: sync})
	require.NoError(b, err)
	b.Cleanup(func() { _ = db.Close() })
	bucket, err := db.CreateBucket(b.Context(), kv.Config{Bucket: "accounts"})
	require.NoError(b, err)
	_, err = bucket.Load(b.Context(), func(yield func(string, []byte) bool) {
		for _, name := range accounts() {
			if !yield(string(name), make([]byte, 8)) {
				return
			}
		}
	})
	require.NoError(b, err)
	return func(from, to []byte) error {
		_, err := bucket.Transact(context.Background(), func(tx *kv.Tx) error {
			payer, err := tx.Get(string(from))
			if err != nil {
				return err
			}
			payee, err := tx.Get(string(to))
			if err != nil {
				return err
			}
			return errors.Join(tx.Put(string(from), add(payer.Value, -1)), tx.Put(string(to), add(payee.Value, 1)))
		})
		return err
	}
}

// bboltTransfers uses Batch if that is faster: with concurrent callers on a synced disk.
func bboltTransfers(b *testing.B, sync syncPolicy, goroutines int) transfer {
	db, err := bolt.Open(filepath.Join(b.TempDir(), "db"), 0o600, &bolt.Options{
		FreelistType: bolt.FreelistMapType, NoStatistics: true, NoSync: sync != syncAlways, NoFreelistSync: true,
	})
	require.NoError(b, err)
	b.Cleanup(func() { _ = db.Close() })
	require.NoError(b, db.Update(func(tx *bolt.Tx) error {
		bucket, err := tx.CreateBucket(bboltBucket)
		for _, name := range accounts() {
			err = errors.Join(err, bucket.Put(name, make([]byte, 8)))
		}
		return err
	}))
	commit := db.Update
	if goroutines > 1 && sync != syncNever {
		db.MaxBatchSize, commit = goroutines, db.Batch
	}
	if sync == syncSimulated {
		commit = withSimulatedFsyncs(commit)
	}
	return func(from, to []byte) error {
		return commit(func(tx *bolt.Tx) error {
			bucket := tx.Bucket(bboltBucket)
			payer, payee := bucket.Get(from), bucket.Get(to)
			return errors.Join(bucket.Put(from, add(payer, -1)), bucket.Put(to, add(payee, 1)))
		})
	}
}

// BenchmarkTransact moves money between random accounts. With two accounts, all transactions want the same ones.
func BenchmarkTransact(b *testing.B) {
	names := accounts()
	for _, sync := range []syncPolicy{syncNever, syncAlways, syncSimulated} {
		for _, accounts := range []int{len(names), 2} {
			for _, goroutines := range []int{1, 64} {
				b.Run(fmt.Sprintf("sync=%s/accounts=%d/goroutines=%d", sync, accounts, goroutines), func(b *testing.B) {
					each(b, []string{"kv", "bbolt"}, func(b *testing.B, engine string) {
						do := transfer(nil)
						if engine == "kv" {
							do = kvTransfers(b, sync)
						} else {
							do = bboltTransfers(b, sync, goroutines)
						}
						measure(b, spanOf(sync), goroutines, transfers(do, names[:accounts], goroutines))
					})
				})
			}
		}
	}
}

func transfers(do transfer, names [][]byte, goroutines int) job {
	return shared(&trial{data: newDataset(0)}, goroutines, func(_ *trial, w *worker) error {
		for range w.ops {
			from := w.rng.IntN(len(names))
			to := (from + 1 + w.rng.IntN(len(names)-1)) % len(names)
			if err := do(names[from], names[to]); err != nil {
				return err
			}
		}
		return nil
	})
}
