package proof

import (
	"context"
	"errors"
	"fmt"

	"github.com/revkv/kv"
)

// This file contains the clients of TestProgress. They share these keys:
//
//	hot.N     a few keys that most clients read and write
//	job.ID    a queue of constant length
//	head      the name of the only node
//	node.ID   replaced whenever it is used
//
// No transaction reads a key that another client erases or that expires, because that is a
// documented reason to give up.

const (
	hotKeys     = 4
	queueLength = 8
	chainLength = 8 // writes that submit each other
)

// A clientKind is a way to use a bucket.
type clientKind struct {
	name        string
	call        func(*client, context.Context) error
	hasFunction bool // the call runs a function, which can be slow
}

var clientKinds = []clientKind{
	{"transaction on random keys", transacting((*client).swapRandom), true},
	{"transaction on a range", transacting((*client).rewriteRange), true},
	{"transaction on a dependent key", transacting((*client).replaceNode), true},
	{"transaction on a new key", transacting((*client).createOrder), true},
	{"queue worker", transacting((*client).takeJob), true},
	{"Edit", (*client).edit, true},
	{"Apply", (*client).apply, false},
	{"chain of Submits", (*client).submitChain, false},
	{"Submit before cancel", (*client).submitAndCancel, false},
	{"Erase", (*client).erase, false},
	{"PurgeDeletes", (*client).purgeDeletes, false},
	{"Put with a TTL", (*client).putExpiring, false},
	{"watcher", (*client).watchOwnWrite, false},
}

// fill writes the keys that the clients expect.
func (r *progressRun) fill(ctx context.Context) error {
	node := r.newKey("node")
	ops := []kv.Op{kv.PutOp(node, nil), kv.PutOp("head", []byte(node))}
	for i := range hotKeys {
		ops = append(ops, kv.PutOp(hotKey(i), nil))
	}
	for range queueLength {
		ops = append(ops, kv.PutOp(r.newKey("job"), nil))
	}
	_, err := r.b.Apply(ctx, ops...)
	return err
}

// newKey returns a key that sorts after all earlier ones with its prefix.
func (r *progressRun) newKey(prefix string) string {
	return fmt.Sprintf("%s.%09d", prefix, r.lastID.Add(1))
}

func hotKey(i int) string { return fmt.Sprint("hot.", i%hotKeys) }

func (c *client) randomHotKey() string { return hotKey(c.rng.IntN(hotKeys)) }

// transacting returns a call that runs f as a transaction.
func transacting(f func(*client, *kv.Tx) error) func(*client, context.Context) error {
	return func(c *client, ctx context.Context) error {
		_, err := c.b.Transact(ctx, func(tx *kv.Tx) error { return f(c, tx) })
		return err
	}
}

// swapRandom reads other keys in each attempt, in any order, and holds one while it reads the next.
func (c *client) swapRandom(tx *kv.Tx) error {
	first, err := tx.Get(c.randomHotKey())
	if err != nil {
		return err
	}
	c.work()
	second, err := tx.Get(c.randomHotKey())
	if err != nil {
		return err
	}
	return errors.Join(tx.Put(first.Key, second.Value), tx.Put(second.Key, first.Value))
}

func (c *client) rewriteRange(tx *kv.Tx) error {
	opts := []kv.ListOption{kv.Limit(1 + c.rng.IntN(hotKeys))}
	if c.rng.IntN(2) == 0 {
		opts = append(opts, kv.Reverse())
	}
	for _, err := range tx.Entries("hot.*", opts...) {
		if err != nil {
			return err
		}
	}
	c.work()
	return tx.Put(c.randomHotKey(), nil)
}

// replaceNode reads a key whose name changes with each commit.
func (c *client) replaceNode(tx *kv.Tx) error {
	head, err := tx.Get("head")
	if err != nil {
		return err
	}
	node, err := tx.Get(string(head.Value))
	if err != nil {
		return err
	}
	c.work()
	next := c.newKey("node")
	return errors.Join(tx.Delete(node.Key), tx.Create(next, nil), tx.PutString("head", next))
}

// createOrder uses a new key in each attempt, which no other call touches.
func (c *client) createOrder(tx *kv.Tx) error {
	err := tx.Create(c.newKey("order"), nil)
	c.work()
	return err
}

// takeJob works inside its loop, and appends a job for the one that it takes.
func (c *client) takeJob(tx *kv.Tx) error {
	for job, err := range tx.Entries("job.*", kv.Limit(1)) {
		if err != nil {
			return err
		}
		c.work()
		return errors.Join(tx.Delete(job.Key), tx.Put(c.newKey("job"), nil))
	}
	return errors.New("the queue is empty")
}

func (c *client) edit(ctx context.Context) error {
	_, err := c.b.Edit(ctx, c.randomHotKey(), func(old kv.Entry) ([]byte, error) {
		c.work()
		return old.Value, nil
	})
	return err
}

func (c *client) apply(ctx context.Context) error {
	i := c.rng.IntN(hotKeys)
	_, err := c.b.Apply(ctx, kv.PutOp(hotKey(i), nil), kv.PutOp(hotKey(i+1), nil))
	return err
}

// submitChain submits each write from the callback of the previous one.
func (c *client) submitChain(ctx context.Context) error {
	key := c.randomHotKey()
	result := make(chan error, 1)
	var submit func(remaining int)
	submit = func(remaining int) {
		c.b.Submit(ctx, kv.PutOp(key, nil), func(_ uint64, err error) {
			if err != nil || remaining == 1 {
				result <- err
				return
			}
			submit(remaining - 1)
		})
	}
	submit(chainLength)
	return <-result
}

// submitAndCancel is a request handler whose context is cancelled when it returns.
func (c *client) submitAndCancel(ctx context.Context) error {
	key := oneOf(c.rng, c.randomHotKey(), c.newKey("audit"))
	result := make(chan error, 1)
	request, cancel := context.WithCancel(ctx)
	c.b.Submit(request, kv.PutOp(key, nil), func(_ uint64, err error) { result <- err })
	cancel()
	if err := <-result; err != nil {
		return err
	}
	_, err := c.b.Get(ctx, key)
	return err
}

func (c *client) erase(ctx context.Context) error {
	key := c.newKey("cache")
	revision, err := c.b.Put(ctx, key, nil)
	if err != nil {
		return err
	}
	_, err = c.b.Erase(ctx, oneOf(c.rng, key, "cache.>"), revision)
	return err
}

func (c *client) purgeDeletes(ctx context.Context) error { return c.b.PurgeDeletes(ctx, 0) }

func (c *client) putExpiring(ctx context.Context) error {
	_, err := c.b.Put(ctx, c.newKey("session"), nil, kv.KeyTTL(c.tick))
	return err
}

// watchOwnWrite waits until a watcher has delivered a write, or a later one.
func (c *client) watchOwnWrite(ctx context.Context) error {
	w, err := c.b.Watch(ctx, "hot.*")
	if err != nil {
		return err
	}
	defer w.Stop()
	revision, err := c.b.Put(ctx, c.randomHotKey(), nil)
	if err != nil {
		return err
	}
	for {
		e, err := w.Next(ctx)
		if err != nil || e.Revision >= revision {
			return err
		}
	}
}
