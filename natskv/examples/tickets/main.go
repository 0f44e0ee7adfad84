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
	"flag"
	"fmt"
	"io"
	"log"
	"os"
	"os/signal"
	"strings"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/revkv/kv"
	"github.com/revkv/kv/natskv"
)

// customers is the number of tickets that one run tries to sell.
const customers = 40

type options struct {
	place string // see open
	cache string
	http  string
}

func main() {
	log.SetFlags(0)
	var o options
	flag.StringVar(&o.cache, "cache", "", "on a cluster, keep the copy of the bucket in this `directory`")
	flag.StringVar(&o.http, "http", "", "after the sale, serve /ready and /metrics at this `address` until interrupted")
	flag.Parse()
	if flag.NArg() > 1 {
		log.Fatal("usage: tickets [-cache directory] [-http address] [directory | nats://host:port]")
	}
	o.place = flag.Arg(0)
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	defer stop()
	if err := run(ctx, o, os.Stdout); err != nil {
		log.Fatal(err)
	}
}

func run(ctx context.Context, o options, out io.Writer) error {
	db, err := open(ctx, o.place, o.cache)
	if err != nil {
		return err
	}
	err = serve(ctx, db, out)
	if err == nil && o.http != "" {
		err = serveMonitor(ctx, db, o.http)
	}
	return errors.Join(err, db.Close())
}

// open opens the database. A connection stays open until the program exits.
func open(ctx context.Context, place, cache string) (*kv.DB, error) {
	if place == "" {
		return kv.New(), nil
	}
	if !strings.Contains(place, "://") {
		return kv.Open(place)
	}
	nc, err := nats.Connect(place, nats.MaxReconnects(-1))
	if err != nil {
		return nil, err
	}
	js, err := jetstream.New(nc)
	if err != nil {
		return nil, err
	}
	if cache != "" {
		return natskv.OpenCluster(ctx, js, natskv.ClusterCache(cache))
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
