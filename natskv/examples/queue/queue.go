// Package queue shares jobs among workers, with a NATS Key-Value bucket. Each job is done once.
package queue

import (
	"context"
	"errors"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/revkv/kv"
	"github.com/revkv/kv/natskv"
)

// Claim reports whether a job belongs to a worker. If it returns an error, call it again: the claim
// may have succeeded.
func Claim(ctx context.Context, b jetstream.KeyValue, job, worker string) (bool, error) {
	key := "claim." + job
	for {
		_, err := b.Create(ctx, key, []byte(worker))
		if natskv.Cause(err) != kv.ErrKeyExists {
			return err == nil, err
		}
		e, err := b.Get(ctx, key) // the claim can be the worker's own, if a response was lost
		if err == nil {
			return string(e.Value()) == worker, nil
		}
		if !errors.Is(err, jetstream.ErrKeyNotFound) { // a replica can lack the claim for a moment
			return false, err
		}
	}
}
