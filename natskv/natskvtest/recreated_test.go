package natskvtest_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/natskv"
	"github.com/revkv/kv/natskv/natskvtest"
)

// missesRecreation reports whether a watcher misses the first write of a recreated bucket.
func missesRecreation(t *testing.T, nc *nats.Conn) bool {
	ctx := t.Context()
	js, err := jetstream.New(nc)
	require.NoError(t, err)
	create := func() jetstream.KeyValue {
		b, err := js.CreateKeyValue(ctx, jetstream.KeyValueConfig{Bucket: "B"})
		require.NoError(t, err)
		_, err = b.PutString(ctx, "k", "v")
		require.NoError(t, err)
		return b
	}
	w, err := create().WatchAll(ctx)
	require.NoError(t, err)
	for <-w.Updates() != nil {
	}
	require.NoError(t, js.DeleteKeyValue(ctx, "B"))
	create()
	time.Sleep(3 * time.Minute) // outlasts the record of the deleted consumer, whose timer could remove the next one
	misses := len(w.Updates()) == 0
	require.NoError(t, w.Stop())
	require.NoError(t, js.DeleteKeyValue(ctx, "B"))
	return misses
}

// Package natstest compares the missed writes with a nats-server.
func TestOnlyTheFakeMissesRecreation(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db := kv.New()
		defer db.Close()
		quiet := nats.ErrorHandler(func(*nats.Conn, *nats.Subscription, error) {})
		s := natskv.NewServer(db)
		defer s.Close()
		served, err := s.Connect(quiet)
		require.NoError(t, err)
		defer served.Close()
		plain, err := natskv.Connect(db, quiet)
		require.NoError(t, err)
		defer plain.Close()
		received := make(chan *nats.Msg, 1)
		_, err = plain.ChanSubscribe("subject", received)
		require.NoError(t, err)

		fake := natskvtest.Connect(t, db, quiet)
		require.True(t, missesRecreation(t, fake))
		require.False(t, missesRecreation(t, served))
		require.False(t, missesRecreation(t, plain))
		require.NoError(t, fake.Publish("subject", nil))
		synctest.Wait()
		require.Len(t, received, 1, "the fake is a client of the same server as natskv.Connect")
	})
}
