package natstest

import (
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"

	"github.com/revkv/kv"
)

// These tests count the requests that protect rollups and purges.

// After a quiet time, the cache cannot tell the age of a revision that was overwritten at once.
func TestClusterRollupAfterAQuietTimeTakesOneRequest(t *testing.T) {
	asUserWithout(t, nil, func(c *sweepTest) {
		const writes = 3
		l := c.racingLink()
		b := c.ensure(c.openWith(l.js), kv.Config{History: 5})
		c.put(b, "k", "")
		l.requests.Store(0)
		for round := range 5 {
			time.Sleep(3300 * time.Millisecond)
			var writers sync.WaitGroup
			for range writes {
				writers.Go(func() { assert.NoError(c, errOf(b.Put(c.ctx, "k", nil, kv.KeyTTL(time.Hour)))) })
				time.Sleep(sweepLatency / 4)
			}
			writers.Wait()
			assert.EqualValues(c, writes, l.requests.Swap(0), "round %d", round)
		}
	})
}

func TestClusterWritesShareAGrantedPermission(t *testing.T) {
	asUserWithout(t, nil, func(c *sweepTest) {
		const writers = 32
		p := c.process(kv.Config{History: 5, DeleteMarkerTTL: time.Hour, MaxBytes: 5000})
		plain := c.plainBucket()
		for i := 0; errOf(plain.Put(c.ctx, fmt.Sprint("filler", i), nil)) == nil; i++ {
		}
		time.Sleep(time.Second)
		var writing sync.WaitGroup
		for i := range writers {
			writing.Go(func() { assert.ErrorIs(c, errOf(p.Put(c.ctx, fmt.Sprint("new", i), nil)), kv.ErrBucketFull) })
		}
		writing.Wait()
		assert.EqualValues(c, 1, p.purges.Load(), "the test of the permission")
	})
}
