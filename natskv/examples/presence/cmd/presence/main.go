// Presence joins a register of nodes and prints the nodes that come and go, until it is
// interrupted. The register is on a server, in a directory, or in memory:
//
//	go run ./examples/presence/cmd/presence -server nats://localhost:4222 -name ann
//	go run ./examples/presence/cmd/presence -dir register -name ann
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"log"
	"os"
	"os/signal"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/revkv/kv"
	"github.com/revkv/kv/natskv"
	"github.com/revkv/kv/natskv/examples/presence"
)

func main() {
	server := flag.String("server", "", "`URL` of a server for the register")
	dir := flag.String("dir", "", "`directory` for the register; without -server and -dir it is in memory")
	name := flag.String("name", "ann", "name of this node")
	address := flag.String("address", "localhost", "address of this node")
	ttl := flag.Duration("ttl", 10*time.Second, "time after which a node without heartbeats expires")
	flag.Parse()

	js, closeAll, err := connect(*server, *dir)
	if err != nil {
		log.Fatal(err)
	}
	ctx, cancel := signal.NotifyContext(context.Background(), os.Interrupt)
	err = run(ctx, os.Stdout, js, *name, *address, *ttl)
	cancel()
	if err := errors.Join(err, closeAll()); err != nil {
		log.Fatal(err)
	}
}

// connect returns the buckets. Nothing else depends on where they are.
func connect(server, dir string) (js jetstream.KeyValueManager, closeAll func() error, err error) {
	switch {
	case server != "":
		nc, err := nats.Connect(server)
		if err != nil {
			return nil, nil, err
		}
		js, err = jetstream.New(nc)
		return js, func() error { nc.Close(); return nil }, err
	case dir != "":
		db, err := kv.Open(dir)
		if err != nil {
			return nil, nil, err
		}
		return natskv.New(db), db.Close, nil
	}
	db := kv.New()
	return natskv.New(db), db.Close, nil
}

// run joins the register until ctx is done.
func run(ctx context.Context, out io.Writer, js jetstream.KeyValueManager, name, address string, ttl time.Duration) error {
	r, err := presence.Open(ctx, js, ttl)
	if err != nil {
		return err
	}
	n, err := r.Join(ctx, name, address)
	if err != nil {
		return err
	}
	followed := make(chan error, 1)
	go func() {
		tell := func(what string) func(string) {
			return func(name string) { fmt.Fprintln(out, name, what) }
		}
		followed <- r.Follow(ctx, tell("came"), tell("went"))
	}()
	beat := time.NewTicker(ttl / 3)
	defer beat.Stop()
	for {
		select {
		case <-beat.C:
			if err := n.Beat(ctx); err != nil && ctx.Err() == nil {
				return err
			}
		case err := <-followed:
			if !errors.Is(err, context.Canceled) {
				return err
			}
			return n.Leave(context.WithoutCancel(ctx))
		}
	}
}
