package natstest

import (
	"context"
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"
)

// TestCalls compares the results of calls to natskv and to a server. The specification is about the
// rules of buckets. This is about the interface of the client: errors with their texts and codes,
// all fields of entries and statuses, and the nil entry of watchers.
func TestCalls(t *testing.T) {
	for name, calls := range calls {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			server := onServer(t, calls)
			for way, ours := range map[string][]string{"New": onNatskv(t, calls), "Connect": onConnection(t, calls)} {
				for i, want := range server {
					if i >= len(ours) || ours[i] != want {
						before, got := server[max(i-3, 0):i], ours[i:min(i+1, len(ours))]
						t.Fatalf("%s\nserver:\n%s\nnatskv.%s:\n%s", strings.Join(before, "\n"), want, way, strings.Join(got, ""))
					}
				}
			}
		})
	}
}

var calls = map[string]func(*client){
	"names of buckets": func(c *client) {
		for _, name := range []string{
			"Y", "-", "KV_x", "", "a.b", "a b", "a*", ">", "é", "a\n", strings.Repeat("x", 252), strings.Repeat("x", 253),
		} {
			c.note(name)
			cfg := jetstream.KeyValueConfig{Bucket: name}
			c.note(c.KeyValue(c.ctx, name))
			c.note(c.UpdateKeyValue(c.ctx, cfg))
			c.note(c.CreateKeyValue(c.ctx, cfg))
			c.note(c.CreateOrUpdateKeyValue(c.ctx, cfg))
			c.note(c.DeleteKeyValue(c.ctx, name))
		}
	},

	"keys": func(c *client) {
		b := c.bucket(jetstream.KeyValueConfig{Bucket: "B", History: 3})
		ended, cancel := context.WithCancel(c.ctx)
		cancel()
		late, cancel := context.WithDeadline(c.ctx, time.Now().Add(-time.Second))
		defer cancel()
		for _, key := range append(strings.Split("* > $ : , ; + @ # % & \\ | ~ ! ? ( ) [ ] { } \" '", " "),
			"a", "a.b.c", "/a", "a=", "_", "_kv.a", "A", "0", strings.Repeat("a.", 999)+"a", strings.Repeat("k", 4000),
			"", ".", ".a", "a.", "a..b", " a", "a b", "a\t", "a\n", "\x00", "é", "\xff",
		) {
			c.note(key)
			for _, ctx := range []context.Context{c.ctx, ended, late} {
				allCalls(ctx, c, b, key)
			}
		}
	},

	"patterns": func(c *client) {
		b := c.bucket(jetstream.KeyValueConfig{Bucket: "B"})
		for _, key := range []string{"a", "a.b", "a.b.c", "b", "b.b", "c.b.d", "ab", "axb"} {
			c.note(b.PutString(c.ctx, key, key))
		}
		lists := [][]string{nil, {""}, {"a b"}, {"a,b"}, {"a\n"}, {"é"}, {"a", ""}}
		for list := range strings.FieldsSeq(`a * > a.* *.b *.* a.> *.> *.b.> a.b.c.> a.*.c nosuch a/b . .a a. a..b a.>.b >.a >> $KV
			** *b a.** *> a.*> a,b b,a a,a a.*,*.b a.b,a.b.c nosuch,a a.b,c.> a.*,a.b a.b,a.* a.>,a.* a,> >,> **,** *,** *.a,*b.a
			*b,0 0,*b *>,b b,a.*x a.b,a.*x *b,*c *b.>,x.y a*,ab *b,*.c *b.c,*.c *>,> *>,* a.>,*.> *.*,*.> a.*.c,a.b.* a,a.>,b..c`) {
			lists = append(lists, strings.Split(list, ","))
		}
		for _, list := range lists {
			c.note(list)
			watched, listed := slices.Clone(list), slices.Clone(list)
			c.note(b.WatchFiltered(c.ctx, watched))
			c.note(b.ListKeysFiltered(c.ctx, listed...))
			c.note(watched, listed) // the client changes them
			c.note(b.History(c.ctx, strings.Join(list, ",")))
		}
	},

	"configurations": func(c *client) {
		full := jetstream.KeyValueConfig{
			Bucket: "full", Description: "d", MaxValueSize: 1000, History: 5, TTL: 90*time.Minute + 3, MaxBytes: 1 << 20, Compression: true,
			LimitMarkerTTL: 2500 * time.Millisecond, Placement: &jetstream.Placement{Cluster: "C", Tags: []string{"a", "b"}},
			Metadata: map[string]string{"a": "b", "": "empty", "_nats.x": "y", "_nats.ver": "1", "_nats.level": "2", "_nats.req.level": "9"},
		}
		b := c.bucket(full)
		c.bucket(jetstream.KeyValueConfig{Bucket: "default"})
		for i := range 7 {
			c.note(b.PutString(c.ctx, "k", fmt.Sprint(i)))
		}
		long := strings.Repeat("x", 131072)
		for i, cfg := range []jetstream.KeyValueConfig{
			full, {}, {History: 1, Replicas: 1, MaxBytes: -1, MaxValueSize: -5, Metadata: map[string]string{"_nats.ver": "x"}},
			{History: 2}, {History: 64}, {History: 65}, {MaxValueSize: 1}, {MaxValueSize: math.MaxInt32},
			{TTL: 100 * time.Millisecond}, {TTL: 100*time.Millisecond - 1}, {TTL: -1}, {TTL: math.MaxInt64},
			{MaxBytes: 1}, {MaxBytes: 1 << 60}, {MaxBytes: 1 << 60, Storage: jetstream.MemoryStorage},
			{Storage: jetstream.MemoryStorage}, {Storage: 2}, {Storage: -1}, {Compression: true},
			{Description: long[:4096]}, {Description: long[:4097]}, {Description: "a\xffb\xc3\x28"},
			{Metadata: map[string]string{"k": long[24:], "_nats.ver": "0"}}, {Metadata: map[string]string{"k": long[17:]}},
			{Metadata: map[string]string{"k": long[16:]}}, {Metadata: map[string]string{"a\xff": "1", "a\xfe": "2", "a": "3\xff"}},
			{LimitMarkerTTL: time.Second}, {LimitMarkerTTL: time.Second - 1}, {LimitMarkerTTL: -1}, {LimitMarkerTTL: math.MaxInt64},
			{Replicas: 2}, {Replicas: 5}, {Replicas: 6}, {Replicas: -1}, {Placement: &jetstream.Placement{}}, {Placement: full.Placement},
			// Several errors: which one is returned?
			{History: 65, Storage: 2}, {History: 65, TTL: -1}, {Storage: 2, TTL: -1}, {Description: long, TTL: -1}, {Replicas: 6, TTL: -1},
			{Replicas: -1, TTL: -1}, {Replicas: 2, TTL: -1}, {TTL: -1, LimitMarkerTTL: -1}, {MaxBytes: 1 << 60, TTL: -1},
			{MaxBytes: 1 << 60, Replicas: 2}, {Metadata: map[string]string{"k": long}, Replicas: 6},
			{Metadata: map[string]string{"k": long}, Description: long},
			{Storage: jetstream.MemoryStorage, LimitMarkerTTL: time.Minute}, {Storage: jetstream.MemoryStorage, Replicas: 3},
		} {
			cfg.Bucket = fmt.Sprint("B", i)
			c.note(i)
			c.note(c.UpdateKeyValue(c.ctx, cfg))
			created, err := c.CreateKeyValue(c.ctx, cfg)
			c.note(created, err)
			c.note(c.CreateOrUpdateKeyValue(c.ctx, cfg))
			if err == nil {
				status, err := created.Status(c.ctx)
				c.note(status, err)
				c.note(c.CreateKeyValue(c.ctx, status.Config()))
				c.note(c.UpdateKeyValue(c.ctx, status.Config()))
			}
			cfg.Bucket = "default"
			c.note(c.CreateKeyValue(c.ctx, cfg))
			cfg.Bucket = "full"
			c.note(c.UpdateKeyValue(c.ctx, cfg))
			c.note(b.Status(c.ctx))
		}
	},

	"listings of buckets": func(c *client) {
		listBuckets(c.ctx, c)
		for _, name := range []string{"x", "C", "_", "10", "9", "a-b"} {
			b := c.bucket(jetstream.KeyValueConfig{Bucket: name, Description: "this is " + name})
			c.note(b.PutString(c.ctx, "k", name))
		}
		for i := range 270 { // more than a server lists at once
			c.bucket(jetstream.KeyValueConfig{Bucket: fmt.Sprint("B", i), Storage: jetstream.MemoryStorage})
		}
		listBuckets(c.ctx, c)
		ended, cancel := context.WithCancel(c.ctx)
		cancel()
		listBuckets(ended, c)
	},

	"watches and listings": func(c *client) {
		b := filled(c)
		all := []jetstream.WatchOpt{
			nil, jetstream.IncludeHistory(), jetstream.IgnoreDeletes(), jetstream.MetaOnly(),
		}
		for _, revision := range []uint64{0, 1, 7, 12, math.MaxUint64} {
			all = append(all, jetstream.ResumeFromRevision(revision))
		}
		for i, one := range all {
			for _, other := range all[i:] {
				for _, key := range []string{">", "m", "nosuch"} {
					c.note(b.Watch(c.ctx, key, one, other))
					c.note(b.History(c.ctx, key, one, other))
				}
				c.note(b.Keys(c.ctx, one, other))
				c.note(b.ListKeys(c.ctx, one, other))
			}
		}
		for _, key := range []string{"a", "a b", "a..b"} { // some options exclude each other
			c.note(b.Watch(c.ctx, key, jetstream.IncludeHistory(), jetstream.UpdatesOnly()))
			c.note(b.Watch(c.ctx, key, jetstream.UpdatesOnly(), jetstream.IncludeHistory()))
			c.note(b.History(c.ctx, key, jetstream.UpdatesOnly()))
		}
		empty := c.bucket(jetstream.KeyValueConfig{Bucket: "empty"})
		c.note(empty.Keys(c.ctx))
		c.note(empty.ListKeys(c.ctx))
		c.note(empty.WatchAll(c.ctx))
		many := make([]string, 3001)
		for i := range many {
			many[i] = fmt.Sprint("k", i)
			c.note(empty.PutString(c.ctx, many[i], ""))
		}
		c.note(empty.WatchFiltered(c.ctx, many))
		c.note(empty.Keys(c.ctx))
	},

	"live watches": func(c *client) {
		b := c.bucket(jetstream.KeyValueConfig{Bucket: "B", History: 9, LimitMarkerTTL: time.Hour})
		c.note(b.PutString(c.ctx, "a", "1"))
		for _, opts := range [][]jetstream.WatchOpt{
			{}, {jetstream.IgnoreDeletes(), jetstream.MetaOnly()}, {jetstream.ResumeFromRevision(1000)},
			{jetstream.UpdatesOnly()}, {jetstream.UpdatesOnly(), jetstream.IgnoreDeletes()},
			{jetstream.UpdatesOnly(), jetstream.MetaOnly()}, {jetstream.UpdatesOnly(), jetstream.ResumeFromRevision(1)},
		} {
			w, err := b.WatchFiltered(c.ctx, []string{"a", "*.b"}, opts...)
			c.note(err, cap(w.Updates()), receive(w, false))
			c.note(b.PutString(c.ctx, "a", "2"))
			c.note(b.PutString(c.ctx, "other", "2"))
			c.note(b.Delete(c.ctx, "a"))
			c.note(b.Purge(c.ctx, "x.b", jetstream.PurgeTTL(time.Hour)))
			c.note(b.Create(c.ctx, "a", nil, jetstream.KeyTTL(time.Hour)))
			c.note(receive(w, false), w.Stop(), receive(w, false))
		}
		ctx, cancel := context.WithTimeout(c.ctx, time.Second)
		defer cancel()
		w, err := b.WatchAll(ctx)
		c.note(err, receive(w, true))
		<-ctx.Done()
		c.note(receive(w, false), w.Stop())
	},

	// A server counts headers in MaxValueSize, and checks a write in a certain order.
	"limits": func(c *client) {
		for _, marker := range []time.Duration{0, time.Hour} {
			for _, limit := range []int32{0, 30, 31, 50, 51, 52, 53, 64, 100} {
				b := c.bucket(jetstream.KeyValueConfig{Bucket: fmt.Sprint("B", limit, "-", marker), MaxValueSize: limit, LimitMarkerTTL: marker})
				sizes := []int{0, 48, 49, 101}
				if limit == 0 { // the client has a limit too
					sizes = []int{0, 1<<20 - 52, 1<<20 - 51, 1<<20 + 1}
				}
				for _, size := range sizes {
					value := make([]byte, size)
					for i, state := range []write{nil, put, del()} { // of the key
						for j, write := range writes {
							key := fmt.Sprint("k", size, "-", i, "-", j)
							if state != nil {
								c.note(state(c.ctx, b, key, nil))
							}
							c.note(limit, size, i, j, write(c.ctx, b, key, value))
						}
					}
				}
				c.note(b.Status(c.ctx))
			}
		}
	},

	"full bucket": func(c *client) {
		b := c.bucket(jetstream.KeyValueConfig{Bucket: "B"})
		c.note(b.PutString(c.ctx, "k", "value"))
		c.note(c.UpdateKeyValue(c.ctx, jetstream.KeyValueConfig{Bucket: "B", MaxBytes: 1}))
		c.note(b.PutString(c.ctx, "k", "longer value"))
		c.note(b.PutString(c.ctx, "k", "short"))
		c.note(b.PutString(c.ctx, "new", ""))
		c.note(b.Create(c.ctx, "new", nil))
		c.note(b.Create(c.ctx, "new", nil, jetstream.KeyTTL(time.Second)))
		c.note(b.Create(c.ctx, "k", nil))
		c.note(b.Update(c.ctx, "k", make([]byte, 100), 1))
		c.note(b.Update(c.ctx, "k", make([]byte, 100), 2))
	},

	"private values and times": func(c *client) {
		b := c.bucket(jetstream.KeyValueConfig{Bucket: "B", History: 3})
		first, err := b.WatchAll(c.ctx)
		c.note(err)
		second, err := b.WatchAll(c.ctx)
		c.note(err, receive(first, true), receive(second, true))
		value := []byte("value")
		for range 3 {
			c.note(b.Put(c.ctx, "k", value))
			value[0]++
		}
		entries, err := b.History(c.ctx, "k")
		c.note(entries, err)
		for i, e := range entries {
			got, err := b.GetRevision(c.ctx, "k", e.Revision())
			c.note(got, err, e.Created().Equal(got.Created()), i == 0 || !e.Created().Before(entries[i-1].Created()))
			watched := <-first.Updates()
			c.note(e.Created().Equal(watched.Created()))
			e.Value()[0], got.Value()[0], watched.Value()[0] = 'X', 'Y', 'Z'
		}
		c.note(receive(second, false))
		c.note(b.History(c.ctx, "k"))
		cfg := jetstream.KeyValueConfig{
			Bucket: "C", Metadata: map[string]string{"a": "b"}, Placement: &jetstream.Placement{Tags: []string{"t"}}, MaxBytes: -9,
		}
		b = c.bucket(cfg)
		c.note(cfg.Metadata, cfg.MaxBytes)
		cfg.Metadata["a"], cfg.Placement.Tags[0] = "X", "X"
		status, err := b.Status(c.ctx)
		c.note(status, err)
		c.note(b.PutString(c.ctx, "k", ""))
		c.note(status)
	},

	// A handle stands for the name of a bucket.
	"deleted bucket": func(c *client) {
		b := filled(c)
		for range 2 {
			c.note(c.DeleteKeyValue(c.ctx, "B"))
			allCalls(c.ctx, c, b, "k")
			c.bucket(jetstream.KeyValueConfig{Bucket: "B", Storage: jetstream.MemoryStorage})
			allCalls(c.ctx, c, b, "k")
		}
		c.note(c.DeleteKeyValue(c.ctx, "B"))
		go func() {
			time.Sleep(100 * time.Millisecond)
			c.bucket(jetstream.KeyValueConfig{Bucket: "B"})
		}()
		c.note(b.PutString(c.ctx, "k", "during a retry"))
		c.note(c.DeleteKeyValue(c.ctx, "B"))
		ctx, cancel := context.WithTimeout(c.ctx, 100*time.Millisecond)
		defer cancel()
		c.note(b.PutString(ctx, "k", ""))
	},

	"closed connection": func(c *client) {
		b := filled(c)
		w, err := b.WatchAll(c.ctx)
		c.note(err, receive(w, true))
		unread, err := b.WatchAll(c.ctx)
		time.Sleep(100 * time.Millisecond)
		c.close()
		c.note(err, receive(w, false), w.Stop(), receive(unread, false))
		for _, key := range []string{"k", "k k"} {
			allCalls(c.ctx, c, b, key)
		}
		c.note(c.KeyValue(c.ctx, "B"))
		c.note(c.CreateKeyValue(c.ctx, jetstream.KeyValueConfig{Bucket: "B"}))
		c.note(c.UpdateKeyValue(c.ctx, jetstream.KeyValueConfig{Bucket: "B"}))
		c.note(c.CreateOrUpdateKeyValue(c.ctx, jetstream.KeyValueConfig{Bucket: "B", History: 65}))
		c.note(c.DeleteKeyValue(c.ctx, "B"))
		listBuckets(c.ctx, c)
	},
}

// A write is a call that writes a key.
type write func(ctx context.Context, b jetstream.KeyValue, key string, value []byte) error

func put(ctx context.Context, b jetstream.KeyValue, key string, value []byte) error {
	_, err := b.Put(ctx, key, value)
	return err
}

func create(opts ...jetstream.KVCreateOpt) write {
	return func(ctx context.Context, b jetstream.KeyValue, key string, value []byte) error {
		_, err := b.Create(ctx, key, value, opts...)
		return err
	}
}

func update(revision uint64) write {
	return func(ctx context.Context, b jetstream.KeyValue, key string, value []byte) error {
		_, err := b.Update(ctx, key, value, revision)
		return err
	}
}

func del(opts ...jetstream.KVDeleteOpt) write {
	return func(ctx context.Context, b jetstream.KeyValue, key string, _ []byte) error {
		return b.Delete(ctx, key, opts...)
	}
}

func purge(opts ...jetstream.KVDeleteOpt) write {
	return func(ctx context.Context, b jetstream.KeyValue, key string, _ []byte) error {
		return b.Purge(ctx, key, opts...)
	}
}

var writes = []write{
	put, create(), create(nil), create(jetstream.KeyTTL(-1)), create(jetstream.KeyTTL(time.Second - 1)),
	create(jetstream.KeyTTL(90 * time.Minute)), create(jetstream.KeyTTL(time.Hour), jetstream.KeyTTL(0)),
	update(0), update(1), update(12345), update(math.MaxUint64),
	del(), del(nil), del(jetstream.LastRevision(0)), del(jetstream.LastRevision(12345)),
	del(jetstream.PurgeTTL(-1)), del(jetstream.PurgeTTL(time.Hour)),
	purge(), purge(jetstream.LastRevision(12345)), purge(jetstream.PurgeTTL(1)), purge(jetstream.PurgeTTL(time.Hour)),
	purge(jetstream.PurgeTTL(1), jetstream.LastRevision(12345)),
	purge(jetstream.PurgeTTL(time.Hour), jetstream.LastRevision(12345)),
}

func listBuckets(ctx context.Context, c *client) {
	names, stores := c.KeyValueStoreNames(ctx), c.KeyValueStores(ctx)
	c.note(showAll(received(names.Name())), names.Error())
	c.note(showAll(received(stores.Status())), stores.Error())
}

// filled creates a bucket with values, markers and a gap in the revisions.
func filled(c *client) jetstream.KeyValue {
	b := c.bucket(jetstream.KeyValueConfig{Bucket: "B", History: 3})
	for i, key := range strings.Fields("z a m z a -m q z z !q a") {
		switch key[0] {
		case '-':
			c.note(b.Delete(c.ctx, key[1:]))
		case '!':
			c.note(b.Purge(c.ctx, key[1:]))
		default:
			c.note(b.PutString(c.ctx, key, fmt.Sprint(i)))
		}
	}
	return b
}

// allCalls makes every call for a key.
func allCalls(ctx context.Context, c *client, b jetstream.KeyValue, key string) {
	c.note(b.PutString(ctx, key, "1"))
	c.note(b.Get(ctx, key))
	c.note(b.GetRevision(ctx, key, 1))
	c.note(b.GetRevision(ctx, key, 0))
	c.note(b.Create(ctx, key, nil))
	c.note(b.Update(ctx, key, nil, 1))
	c.note(b.Delete(ctx, key, jetstream.LastRevision(77), jetstream.PurgeTTL(-1)))
	c.note(b.Purge(ctx, key, jetstream.LastRevision(77)))
	c.note(b.Delete(ctx, key))
	c.note(b.History(ctx, key))
	c.note(b.Watch(ctx, key))
	c.note(b.Keys(ctx))
	c.note(b.ListKeys(ctx))
	c.note(b.ListKeysFiltered(ctx, key))
	c.note(b.PurgeDeletes(ctx))
	c.note(b.Status(ctx))
}
