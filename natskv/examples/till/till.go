// Package till is an edge program: a shop's cash register, which reads its prices from a bucket on
// a NATS cluster. It keeps a replica of the bucket in a directory, so it starts and sells while the
// network is down.
package till

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/revkv/kv"
	"github.com/revkv/kv/natskv"
)

// Run answers each line of in:
//
//	tea          the price of an article
//	tea=2.90     sets a price for all shops
//	?            whether the replica is connected
//
// dir holds the replica of the bucket "prices". Once the replica exists, Run needs no connection to
// start.
func Run(ctx context.Context, dir, url string, in io.Reader, out io.Writer) (err error) {
	db, err := kv.Open(dir)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, db.Close()) }()
	nc, err := nats.Connect(url, nats.RetryOnFailedConnect(true), nats.MaxReconnects(-1))
	if err != nil {
		return err
	}
	defer nc.Close()
	js, err := jetstream.New(nc)
	if err != nil {
		return err
	}
	prices, err := natskv.OpenReplica(ctx, db, js, "prices")
	if err != nil {
		return err
	}
	defer prices.Close()
	for lines := bufio.NewScanner(in); lines.Scan(); {
		if _, err := fmt.Fprintln(out, answer(ctx, prices, lines.Text())); err != nil {
			return err
		}
	}
	return nil
}

func answer(ctx context.Context, prices *natskv.Replica, line string) string {
	article, price, change := strings.Cut(line, "=")
	switch {
	case line == "?":
		if s := prices.State(); !s.Connected {
			return "offline"
		}
		return "online"
	case change:
		if _, err := prices.PutString(ctx, article, price); err != nil {
			return "not changed: " + err.Error()
		}
		return "changed"
	}
	e, err := prices.Get(ctx, article)
	if err != nil {
		return err.Error()
	}
	return string(e.Value())
}
