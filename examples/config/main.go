// Config keeps the configuration of a service in a bucket. Several operators edit it at the same
// time, and no edit is lost. The service watches the key and sees each change at once. To undo a bad
// change, an operator reverts to an older revision.
//
//	go run ./examples/config
package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log"
	"os"
	"sync"

	"github.com/revkv/kv"
	"github.com/revkv/kv/typed"
)

func main() {
	if err := run(os.Stdout); err != nil {
		log.Fatal(err)
	}
}

// settings configure the service. They are the value of one key.
type settings struct {
	Workers int
	Stop    bool
}

const key = "service"

// run has operators edit the settings while a service follows them.
func run(out io.Writer) error {
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	b, err := kv.New().CreateBucket(ctx, kv.Config{Bucket: "config", History: 10})
	if err != nil {
		return err
	}
	config := typed.New[settings](b)
	service := make(chan error, 1)
	go func() { service <- serve(ctx, out, config) }()
	if err := operate(ctx, config); err != nil {
		return err
	}
	return <-service
}

// serve applies the settings until they stop the service. It can miss revisions that were replaced
// in the meantime, but never the newest one. If the value is invalid or the key is deleted, the
// service keeps its last settings, and waits for the correction.
func serve(ctx context.Context, out io.Writer, config *typed.Bucket[settings]) error {
	w, err := config.Watch(ctx, key)
	if err != nil {
		return err
	}
	defer w.Stop()
	for event, err := range w.Events(ctx) {
		switch {
		case errors.Is(err, typed.ErrInvalidValue): // the watch continues
			fmt.Fprintf(out, "keeping the last settings: %v\n", err)
		case err != nil:
			return err
		case event.CaughtUp:
		case event.Operation != kv.Put: // a marker has the zero value
			fmt.Fprintf(out, "keeping the last settings: revision %d deletes the key\n", event.Revision)
		default:
			fmt.Fprintf(out, "revision %d: workers %d, stop %t\n", event.Revision, event.Value.Workers, event.Value.Stop)
			if event.Value.Stop {
				return nil
			}
		}
	}
	return nil
}

// operate has five operators add a worker each. Then it makes a mistake, undoes it, and stops the
// service.
func operate(ctx context.Context, config *typed.Bucket[settings]) error {
	edit := func(change func(*settings)) error {
		_, err := config.Edit(ctx, key, func(old typed.Entry[settings]) (settings, error) {
			change(&old.Value)
			return old.Value, nil
		})
		return err
	}
	var operators sync.WaitGroup
	var errs [5]error
	for i := range errs {
		operators.Go(func() { errs[i] = edit(func(s *settings) { s.Workers++ }) })
	}
	operators.Wait()
	if err := errors.Join(errs[:]...); err != nil {
		return err
	}
	good, err := config.Get(ctx, key)
	if err != nil {
		return err
	}
	if err := edit(func(s *settings) { s.Workers = 0 }); err != nil {
		return err
	}
	if _, err := config.Revert(ctx, key, good.Revision); err != nil {
		return err
	}
	return edit(func(s *settings) { s.Stop = true })
}
