package deadlinetest

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"maps"
	"path/filepath"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/internal/testkit/deadlines"
	"github.com/revkv/kv/natskv"
	"github.com/revkv/kv/natskv/lease"
	"github.com/revkv/kv/natskv/typed"
)

const (
	key          = deadlines.Key
	newest       = deadlines.Revision
	setupTimeout = time.Minute // the machine may be busy
)

type (
	ctx     = context.Context
	env     = *deadlines.Env
	bucket  = jetstream.KeyValue
	manager = jetstream.KeyValueManager
)

func errOf[T any](_ T, err error) error { return err }

// drain returns the first error of a sequence.
func drain[T any](seq iter.Seq2[T, error]) error {
	for _, err := range seq {
		if err != nil {
			return err
		}
	}
	return nil
}

// mayHaveWritten is for rows that can time out after a write: those that make several writes, and
// those whose requests a server may still execute. They must return in time, and with the error of
// the context.
func mayHaveWritten(row deadlines.Row) deadlines.Row {
	return func(t *testing.T, env env) deadlines.Call {
		call := row(t, env)
		return func(ctx ctx) error {
			if err := call(ctx); !errors.Is(err, context.DeadlineExceeded) {
				return err
			}
			return nil
		}
	}
}

// A door is a way to reach the database of an Env.
type door struct {
	open   func(*testing.T, env) manager
	remote bool
}

var (
	direct    = door{open: func(_ *testing.T, env env) manager { return natskv.New(env.DB) }}
	connected = door{open: func(t *testing.T, env env) manager { return connect(t, env) }, remote: true}
)

// row returns a row whose call is prepared with the loaded bucket.
func (d door) row(prepare func(*testing.T, bucket) deadlines.Call) deadlines.Row {
	return d.managerRow(func(t *testing.T, env env, m manager) deadlines.Call {
		b, err := m.KeyValue(t.Context(), env.Bucket.Name())
		require.NoError(t, err)
		return prepare(t, b)
	})
}

func (d door) managerRow(prepare func(*testing.T, env, manager) deadlines.Call) deadlines.Row {
	row := func(t *testing.T, env env) deadlines.Call { return prepare(t, env, d.open(t, env)) }
	if d.remote {
		return mayHaveWritten(row)
	}
	return row
}

func (d door) onBucket(f func(ctx, bucket) error) deadlines.Row {
	return d.row(func(_ *testing.T, b bucket) deadlines.Call {
		return func(ctx ctx) error { return f(ctx, b) }
	})
}

// bucketCalls has the methods of jetstream.KeyValue. Watchers and listers stop with their context.
var bucketCalls = map[string]func(ctx, bucket) error{
	"Create":           func(ctx ctx, b bucket) error { return errOf(b.Create(ctx, "new", nil)) },
	"Delete":           func(ctx ctx, b bucket) error { return b.Delete(ctx, key) },
	"Get":              func(ctx ctx, b bucket) error { return errOf(b.Get(ctx, key)) },
	"GetRevision":      func(ctx ctx, b bucket) error { return errOf(b.GetRevision(ctx, key, 1)) },
	"History":          func(ctx ctx, b bucket) error { return listed(ctx, errOf(b.History(ctx, key))) },
	"Keys":             func(ctx ctx, b bucket) error { return listed(ctx, errOf(b.Keys(ctx))) },
	"ListKeys":         func(ctx ctx, b bucket) error { return errOf(b.ListKeys(ctx)) },
	"ListKeysFiltered": func(ctx ctx, b bucket) error { return errOf(b.ListKeysFiltered(ctx, key, "other")) },
	"Purge":            func(ctx ctx, b bucket) error { return b.Purge(ctx, key) },
	"PurgeDeletes":     func(ctx ctx, b bucket) error { return b.PurgeDeletes(ctx) },
	"Put":              func(ctx ctx, b bucket) error { return errOf(b.Put(ctx, key, nil)) },
	"PutString":        func(ctx ctx, b bucket) error { return errOf(b.PutString(ctx, key, "")) },
	"Status":           func(ctx ctx, b bucket) error { return errOf(b.Status(ctx)) },
	"Update":           func(ctx ctx, b bucket) error { return errOf(b.Update(ctx, key, nil, newest)) },
	"Watch":            func(ctx ctx, b bucket) error { return errOf(b.Watch(ctx, key)) },
	"WatchAll":         func(ctx ctx, b bucket) error { return errOf(b.WatchAll(ctx, jetstream.UpdatesOnly())) },
	"WatchFiltered":    func(ctx ctx, b bucket) error { return errOf(b.WatchFiltered(ctx, []string{key})) },
}

// listed corrects nats.go, which reports a listing that its context interrupts as empty.
func listed(ctx ctx, err error) error {
	isEmpty := errors.Is(err, jetstream.ErrKeyNotFound) || errors.Is(err, jetstream.ErrNoKeysFound)
	if isEmpty && ctx.Err() != nil {
		return ctx.Err()
	}
	return err
}

// managerCalls has the methods of jetstream.KeyValueManager.
var managerCalls = map[string]func(ctx ctx, m manager, name string) error{
	"CreateKeyValue": func(ctx ctx, m manager, _ string) error {
		return errOf(m.CreateKeyValue(ctx, jetstream.KeyValueConfig{Bucket: "new"}))
	},
	"CreateOrUpdateKeyValue": func(ctx ctx, m manager, name string) error {
		return errOf(m.CreateOrUpdateKeyValue(ctx, longerHistory(name)))
	},
	"DeleteKeyValue": func(ctx ctx, m manager, name string) error { return m.DeleteKeyValue(ctx, name) },
	"KeyValue":       func(ctx ctx, m manager, name string) error { return errOf(m.KeyValue(ctx, name)) },
	"KeyValueStoreNames": func(ctx ctx, m manager, _ string) error {
		lister := m.KeyValueStoreNames(ctx)
		for range lister.Name() {
		}
		return lister.Error()
	},
	"KeyValueStores": func(ctx ctx, m manager, _ string) error {
		lister := m.KeyValueStores(ctx)
		for range lister.Status() {
		}
		return lister.Error()
	},
	"UpdateKeyValue": func(ctx ctx, m manager, name string) error { return errOf(m.UpdateKeyValue(ctx, longerHistory(name))) },
}

func longerHistory(name string) jetstream.KeyValueConfig {
	return jetstream.KeyValueConfig{Bucket: name, History: 6}
}

func (d door) interfaceTable(t *testing.T) deadlines.Table {
	table := deadlines.Table{}
	for name, call := range bucketCalls {
		table["KeyValue."+name] = d.onBucket(call)
	}
	for name, call := range managerCalls {
		table["KeyValueManager."+name] = d.managerRow(func(_ *testing.T, env env, m manager) deadlines.Call {
			return func(ctx ctx) error { return call(ctx, m, env.Name) }
		})
	}
	table.RequireRows(t, deadlines.Methods[bucket](), deadlines.Methods[manager]())
	return table
}

func TestNew(t *testing.T) {
	direct.interfaceTable(t).Run(t, deadlines.Obstacles()...)
}

// This also covers Server, whose own methods take no context.
func TestConnect(t *testing.T) {
	connected.interfaceTable(t).Run(t, slices.Concat(deadlines.Obstacles(), connectionObstacles)...)
}

// memoryBucket returns a bucket with one key outside of any Env.
func memoryBucket(t *testing.T, db *kv.DB) bucket {
	b, err := natskv.New(db).CreateKeyValue(t.Context(), jetstream.KeyValueConfig{Bucket: "other"})
	require.NoError(t, err)
	require.NoError(t, errOf(b.Put(t.Context(), key, nil)))
	return b
}

// copyTable has Copy in both directions.
func (d door) copyTable() deadlines.Table {
	return deadlines.Table{
		"Copy": mayHaveWritten(d.row(func(t *testing.T, target bucket) deadlines.Call {
			source := memoryBucket(t, kv.New())
			return func(ctx ctx) error { return errOf(natskv.Copy(ctx, target, source, natskv.Append())) }
		})),
		"Copy from": d.row(func(t *testing.T, source bucket) deadlines.Call {
			target := memoryBucket(t, kv.New())
			return func(ctx ctx) error { return errOf(natskv.Copy(ctx, target, source, natskv.Append())) }
		}),
	}
}

// localTable has the functions that use the database of the Env directly.
var localTable = deadlines.Table{
	"ImportBackup": func(t *testing.T, env env) deadlines.Call {
		b, err := kv.New().CreateBucket(t.Context(), kv.Config{Bucket: "imported"})
		require.NoError(t, err)
		require.NoError(t, errOf(b.Put(t.Context(), key, nil)))
		dir := filepath.Join(t.TempDir(), "backup")
		require.NoError(t, natskv.WriteBackup(t.Context(), b, dir))
		return func(ctx ctx) error { return errOf(natskv.ImportBackup(ctx, env.DB, "", dir)) }
	},
	"WriteBackup": func(t *testing.T, env env) deadlines.Call {
		dir := filepath.Join(t.TempDir(), "backup")
		return func(ctx ctx) error { return natskv.WriteBackup(ctx, env.Bucket, dir) }
	},
	"OpenReplica": mayHaveWritten(func(t *testing.T, env env) deadlines.Call {
		origin := &deadlines.Env{DB: kv.New()}
		name := memoryBucket(t, origin.DB).Bucket()
		return openReplicaCall(t, env.DB, connect(t, origin), name)
	}),
}

func openReplicaCall(t *testing.T, db *kv.DB, js jetstream.JetStream, name string) deadlines.Call {
	return func(ctx ctx) error {
		r, err := natskv.OpenReplica(ctx, db, js, name)
		if err == nil {
			t.Cleanup(func() { require.NoError(t, r.Close()) })
		}
		return err
	}
}

// replicaTable has the methods of a replica whose origin is the bucket of the Env.
func replicaTable() deadlines.Table {
	onReplica := func(f func(ctx, *natskv.Replica) error) deadlines.Row {
		return mayHaveWritten(func(t *testing.T, env env) deadlines.Call {
			r := openReplica(t, env)
			return func(ctx ctx) error {
				if err := f(ctx, r); !errors.Is(err, natskv.ErrNotFollowed) { // the write has succeeded
					return err
				}
				return nil
			}
		})
	}
	table := deadlines.Table{
		"Replica.Refresh": onReplica(func(ctx ctx, r *natskv.Replica) error { return r.Refresh(ctx) }),
	}
	for name, call := range bucketCalls {
		table["Replica."+name] = onReplica(func(ctx ctx, r *natskv.Replica) error { return call(ctx, r) })
	}
	return table
}

func TestNatskvIsComplete(t *testing.T) {
	all := maps.Clone(localTable)
	maps.Copy(all, replicaTable())
	maps.Copy(all, moveTable)
	maps.Copy(all, clusterTable)
	all["Copy"] = direct.copyTable()["Copy"]
	all.RequireRows(t, deadlines.Exported(t, "../.."))
}

func TestFunctions(t *testing.T) {
	localTable.Run(t, deadlines.Obstacles()...)
	direct.copyTable().Run(t, deadlines.Obstacles()...)

	remote := connected.copyTable()
	remote["OpenReplica from"] = func(t *testing.T, env env) deadlines.Call {
		return openReplicaCall(t, kv.New(), connect(t, env), env.Name)
	}
	remote.Run(t, slices.Concat(deadlines.Obstacles(), connectionObstacles)...)
}

func TestReplica(t *testing.T) {
	replicaTable().Run(t, slices.Concat(deadlines.Obstacles(), connectionObstacles, []deadlines.Obstacle{stalledReplica})...)
}

type numbers = *typed.Bucket[int]

func (d door) typedTable() deadlines.Table {
	onNumbers := func(f func(ctx, numbers) error) deadlines.Row {
		return d.onBucket(func(ctx ctx, b bucket) error { return f(ctx, typed.New[int](b)) })
	}
	onWatcher := func(f func(ctx, *typed.Watcher[int]) error) deadlines.Row {
		return d.row(func(t *testing.T, b bucket) deadlines.Call {
			w, err := typed.New[int](b).Watch(t.Context(), key, jetstream.UpdatesOnly())
			require.NoError(t, err)
			return func(ctx ctx) error { return f(ctx, w) }
		})
	}
	return deadlines.Table{
		"Bucket.Create": onNumbers(func(ctx ctx, b numbers) error { return errOf(b.Create(ctx, "new", 0)) }),
		"Bucket.Edit": onNumbers(func(ctx ctx, b numbers) error {
			return errOf(b.Edit(ctx, key, func(typed.Entry[int]) (int, error) { return 0, nil }))
		}),
		"Bucket.Entries":       onNumbers(func(ctx ctx, b numbers) error { return drain(b.Entries(ctx, key)) }),
		"Bucket.Get":           onNumbers(func(ctx ctx, b numbers) error { return errOf(b.Get(ctx, key)) }),
		"Bucket.GetRevision":   onNumbers(func(ctx ctx, b numbers) error { return errOf(b.GetRevision(ctx, key, 1)) }),
		"Bucket.History":       onNumbers(func(ctx ctx, b numbers) error { return listed(ctx, errOf(b.History(ctx, key))) }),
		"Bucket.Put":           onNumbers(func(ctx ctx, b numbers) error { return errOf(b.Put(ctx, key, 0)) }),
		"Bucket.PutString":     onNumbers(func(ctx ctx, b numbers) error { return errOf(b.PutString(ctx, key, "0")) }),
		"Bucket.Update":        onNumbers(func(ctx ctx, b numbers) error { return errOf(b.Update(ctx, key, 0, newest)) }),
		"Bucket.Watch":         onNumbers(func(ctx ctx, b numbers) error { return errOf(b.Watch(ctx, key)) }),
		"Bucket.WatchAll":      onNumbers(func(ctx ctx, b numbers) error { return errOf(b.WatchAll(ctx)) }),
		"Bucket.WatchFiltered": onNumbers(func(ctx ctx, b numbers) error { return errOf(b.WatchFiltered(ctx, []string{key})) }),
		"Watcher.Events":       onWatcher(func(ctx ctx, w *typed.Watcher[int]) error { return drain(w.Events(ctx)) }),
		"Watcher.Next":         onWatcher(func(ctx ctx, w *typed.Watcher[int]) error { return errOf(w.Next(ctx)) }),
	}
}

func TestTyped(t *testing.T) {
	direct.typedTable().RequireRows(t, deadlines.Exported(t, "../../typed"))
	direct.typedTable().Run(t, deadlines.Obstacles()...)
	connected.typedTable().Run(t, connectionObstacles...)
}

func (d door) leaseTable() deadlines.Table {
	const leaseKey = "lease"
	// On a busy machine the context can be done before Release is called, which then takes up to a
	// third of the TTL. That must stay below the limit of the runner.
	options := lease.Options{TTL: 4 * time.Second}
	acquire := func(f func(ctx, bucket, string, lease.Options) (*lease.Lease, error)) deadlines.Row {
		return d.row(func(t *testing.T, b bucket) deadlines.Call {
			return func(ctx ctx) error {
				l, err := f(ctx, b, leaseKey, options)
				if err == nil {
					t.Cleanup(func() { _ = l.Release(context.Background()) }) // it may have expired
				}
				return err
			}
		})
	}
	return deadlines.Table{
		"Acquire":    acquire(lease.Acquire),
		"TryAcquire": acquire(lease.TryAcquire),
		"Holder":     d.onBucket(func(ctx ctx, b bucket) error { return errOf(lease.Holder(ctx, b, leaseKey)) }),
		"Holders":    d.onBucket(func(ctx ctx, b bucket) error { return drain(lease.Holders(ctx, b, leaseKey)) }),
		"Lead": mayHaveWritten(d.onBucket(func(ctx ctx, b bucket) error {
			return lease.Lead(ctx, b, leaseKey, options, func(context.Context, uint64) error { return nil })
		})),
		"Lease.Release": mayHaveWritten(d.row(func(t *testing.T, b bucket) deadlines.Call {
			l, err := lease.Acquire(t.Context(), b, leaseKey, options)
			require.NoError(t, err)
			return func(ctx ctx) error {
				if err := l.Release(ctx); !errors.Is(err, lease.ErrLost) {
					return err
				}
				return nil
			}
		})),
	}
}

func TestLease(t *testing.T) {
	direct.leaseTable().RequireRows(t, deadlines.Exported(t, "../../lease"))
	direct.leaseTable().Run(t, deadlines.Obstacles()...)
	connected.leaseTable().Run(t, connectionObstacles...)
}

// The connection fails while these calls are already waiting, so they have a watcher to stop.
func TestConnectionFailsDuringWait(t *testing.T) {
	waiting := func(f func(ctx, bucket) error) deadlines.Row {
		return connected.row(func(t *testing.T, b bucket) deadlines.Call {
			held, err := lease.Acquire(t.Context(), b, "lease", lease.Options{TTL: time.Hour})
			require.NoError(t, err)
			t.Cleanup(func() { _ = held.Release(context.Background()) }) // stops the renewal
			callCtx, cancel := context.WithCancel(t.Context())
			result := make(chan error, 1)
			go func() { result <- f(callCtx, b) }()
			synctest.Wait()
			return func(ctx ctx) error {
				<-ctx.Done()
				cancel()
				if err := <-result; !errors.Is(err, context.Canceled) {
					return fmt.Errorf("the call returned %v", err)
				}
				return nil
			}
		})
	}
	deadlines.Table{
		"Acquire": waiting(func(ctx ctx, b bucket) error { return errOf(lease.Acquire(ctx, b, "lease", lease.Options{})) }),
		"Holders": waiting(func(ctx ctx, b bucket) error { return drain(lease.Holders(ctx, b, "lease")) }),
		"Entries": waiting(func(ctx ctx, b bucket) error {
			for range typed.New[int](b).Entries(ctx, key) {
				<-ctx.Done()
			}
			return ctx.Err()
		}),
	}.Run(t, connectionObstacles...)
}
