// Tickets sells the seats of a hall, and never sells a seat twice. Its argument selects where the
// data is, and only the function open depends on it:
//
//	tickets                          in memory
//	tickets /var/lib/tickets         in a directory
//	tickets nats://127.0.0.1:4222    on a NATS cluster, with any number of other processes
package main

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"log"
	"os"
	"strings"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/revkv/kv"
	"github.com/revkv/kv/natskv"
)

// customers is the number of tickets that one run tries to sell.
const customers = 40

func main() {
	log.SetFlags(0)
	var place string
	switch len(os.Args) {
	case 1:
	case 2:
		place = os.Args[1]
	default:
		log.Fatal("usage: tickets [directory | nats://host:port]")
	}
	if err := run(context.Background(), place, os.Stdout); err != nil {
		log.Fatal(err)
	}
}

func run(ctx context.Context, place string, out io.Writer) error {
	db, err := open(ctx, place)
	if err != nil {
		return err
	}
	return errors.Join(serve(ctx, db, out), db.Close())
}

// open opens the database. A connection stays open until the program exits.
func open(ctx context.Context, place string) (*kv.DB, error) {
	if place == "" {
		return kv.New(), nil
	}
	if !strings.Contains(place, "://") {
		return kv.Open(place)
	}
	nc, err := nats.Connect(place)
	if err != nil {
		return nil, err
	}
	js, err := jetstream.New(nc)
	if err != nil {
		return nil, err
	}
	return natskv.OpenCluster(ctx, js)
}

// serve sells a ticket to each customer while seats are free, and then audits the hall.
func serve(ctx context.Context, db *kv.DB, out io.Writer) error {
	h, err := openHall(ctx, db)
	if err != nil {
		return err
	}
	sold := 0
	for ; sold < customers; sold++ {
		err := h.sell(ctx, rand.Text())
		if errors.Is(err, errSoldOut) {
			break
		}
		if err != nil {
			return err
		}
	}
	taken, err := h.audit(ctx)
	if err != nil {
		return err
	}
	_, err = fmt.Fprintf(out, "sold %d tickets; %d of %d seats are taken, none twice\n", sold, taken, seats)
	return err
}
