// Peer is a process of another release in TestRollingUpgrade. It opens the bucket b on the server in
// its argument, and responds to each line "command key" with one line.
package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"strings"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/revkv/kv"
	"github.com/revkv/kv/natskv"
)

func main() {
	ctx := context.Background()
	js := must(jetstream.New(must(nats.Connect(os.Args[1]))))
	b := must(must(natskv.OpenCluster(ctx, js, natskv.FreshReads())).Bucket(ctx, "b"))
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		command, key, _ := strings.Cut(lines.Text(), " ")
		fmt.Println(must(execute(ctx, b, command, key)))
	}
}

func execute(ctx context.Context, b *kv.Bucket, command, key string) (any, error) {
	switch command {
	case "get":
		e, err := b.Get(ctx, key)
		if errors.Is(err, kv.ErrKeyNotFound) {
			return "absent", nil
		}
		return string(e.Value), err
	case "create":
		return b.Create(ctx, key, []byte("peer"))
	case "lend":
		return b.PutString(ctx, key, "peer", kv.KeyTTL(1500*time.Millisecond))
	case "delete":
		return b.Delete(ctx, key)
	case "erase":
		return b.Erase(ctx, key, must(b.Status(ctx)).Newest)
	case "append":
		return b.Transact(ctx, func(tx *kv.Tx) error {
			tx.Revision() // needs a turn
			return tx.Put(key, append(must(tx.Get(key)).Value, 'p'))
		})
	case "position":
		return b.Position(must(b.Status(ctx)).Newest), nil
	}
	return nil, fmt.Errorf("unknown command %q", command)
}

func must[T any](v T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return v
}
