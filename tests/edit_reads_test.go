package tests_test

import (
	"context"
	"errors"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/typed"
)

// In editInLine, this is the first function that receives a pending write.
const firstTurn = 2

// Each way to read a key finds the pending write that the function has received.
func TestReadsWithinEdit(t *testing.T) {
	type read func(ctx context.Context, old kv.Entry) (value string, err error)
	for name, open := range map[string]func(b *kv.Bucket) read{
		"History": func(b *kv.Bucket) read {
			return func(ctx context.Context, old kv.Entry) (string, error) {
				history, err := b.History(ctx, old.Key)
				return string(history[len(history)-1].Value), err
			}
		},
		"GetAt": func(b *kv.Bucket) read {
			return func(ctx context.Context, old kv.Entry) (string, error) {
				e, err := b.GetAt(ctx, old.Key, old.Revision)
				return string(e.Value), err
			}
		},
		"Watch": func(b *kv.Bucket) read {
			return func(ctx context.Context, old kv.Entry) (string, error) {
				w, err := b.Watch(ctx, old.Key)
				if err != nil {
					return "", err
				}
				defer w.Stop()
				e, err := w.Next(ctx)
				return string(e.Value), err
			}
		},
		"Transact": func(b *kv.Bucket) read {
			return func(ctx context.Context, old kv.Entry) (string, error) {
				var e kv.Entry
				_, err := b.Transact(ctx, func(tx *kv.Tx) (err error) {
					e, err = tx.Get(old.Key)
					return err
				})
				return string(e.Value), err
			}
		},
		"Map": func(b *kv.Bucket) read {
			m := typed.New[int](b).Map("n")
			return func(ctx context.Context, old kv.Entry) (string, error) {
				n, _, err := m.Get(ctx, old.Key)
				return strconv.Itoa(n), err
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b, _ := slowDisk(t, kv.Config{})
				read := open(b)
				errs := editInLine(t, b, 10, func(i int, old kv.Entry) ([]byte, error) {
					if i > 0 {
						value, err := read(t.Context(), old)
						assert.NoError(t, err)
						assert.Equal(t, string(old.Value), value)
					}
					return increment(old)
				})
				require.NoError(t, errors.Join(errs...))
				requireCount(t, b, 10)
			})
		})
	}
}

// A revert reads the revision that the function has received.
func TestRevertWithinEdit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, _ := slowDisk(t, kv.Config{History: 5})
		reverted := false
		errs := editInLine(t, b, 5, func(i int, old kv.Entry) ([]byte, error) {
			if i == firstTurn && !reverted {
				reverted = true
				_, err := b.Revert(t.Context(), old.Key, old.Revision)
				assert.NoError(t, err)
			}
			return increment(old)
		})
		require.NoError(t, errors.Join(errs...))
		requireCount(t, b, 5)
	})
}

// A function that has received one key of a pending batch finds the other key too.
func TestEditSeesWholeBatch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, _ := slowDisk(t, kv.Config{})
		sawBatch := false
		errs := editInLine(t, b, 5, func(i int, old kv.Entry) ([]byte, error) {
			if i == firstTurn-1 { // the batch queues behind this Edit, and both behind the Put
				go func() { _, _ = b.PutString(t.Context(), "ahead", "") }()
				time.Sleep(time.Microsecond)
				time.AfterFunc(time.Microsecond, func() {
					_, _ = b.Apply(t.Context(), kv.PutOp("twin", []byte("100")), kv.PutOp("n", []byte("100")))
				})
			}
			if string(old.Value) == "100" {
				sawBatch = true
				_, err := b.Get(t.Context(), "twin")
				assert.NoError(t, err)
			}
			return increment(old)
		})
		require.NoError(t, errors.Join(errs...))
		require.True(t, sawBatch)
	})
}

// A slow function delays only the reads of pending keys, and those by no more than one commit.
func TestSlowEditAndOtherReaders(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, _ := slowDisk(t, kv.Config{})
		others := typed.With(b, typed.Codec[[]byte]{Decode: func([]byte) ([]byte, error) { return nil, nil }}).Map("first")
		_, _, err := others.Get(t.Context(), "first")
		require.NoError(t, err)
		readAll := func() {
			began := time.Now()
			_, err := b.Get(t.Context(), "first")
			assert.NoError(t, err)
			_, err = b.History(t.Context(), "first")
			assert.NoError(t, err)
			_, _, err = others.Get(t.Context(), "first")
			assert.NoError(t, err)
			assert.Zero(t, time.Since(began))

			impatient, cancel := context.WithTimeout(t.Context(), time.Microsecond)
			defer cancel()
			_, err = b.Get(impatient, "n")
			assert.Equal(t, context.DeadlineExceeded, err)
			requireCount(t, b, firstTurn)
			assert.LessOrEqual(t, time.Since(began), 20*time.Millisecond+slowFsync)
		}
		errs := editInLine(t, b, 5, func(i int, old kv.Entry) ([]byte, error) {
			if i == firstTurn {
				go readAll()
				time.Sleep(time.Minute)
			}
			return increment(old)
		})
		require.NoError(t, errors.Join(errs...))
	})
}

// Functions that always read their key rarely stall a group, so they take about one fsync each.
func TestEditsThatReadRarelyStall(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const n = 200
		b, _ := slowDisk(t, kv.Config{})
		began := time.Now()
		errs := editInLine(t, b, n, func(_ int, old kv.Entry) ([]byte, error) {
			_, _ = b.Get(t.Context(), "n")
			return increment(old)
		})
		require.NoError(t, errors.Join(errs...))
		require.Less(t, time.Since(began), n*slowFsync*11/10)
	})
}
