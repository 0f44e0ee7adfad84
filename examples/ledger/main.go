// Ledger takes payments from several customers at the same time and stores them in a directory. It
// can be killed at any moment, even with kill -9. The next run finds every payment that has a
// receipt, and continues after the last one.
//
// The first of these runs takes payments for two seconds, the second is killed at a random moment,
// and the third prints the payments of the killed run:
//
//	go run ./examples/ledger
//	go run ./examples/ledger -die
//	go run ./examples/ledger
//
// You can also kill it from another terminal, because it prints its process number. By default the
// ledger is in a directory for temporary files. Use -dir for another one.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"log"
	"maps"
	"math/rand/v2"
	"os"
	"os/signal"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/revkv/kv"
)

func main() {
	dir := flag.String("dir", filepath.Join(os.TempDir(), "revkv-ledger"), "directory of the ledger")
	life := flag.Duration("for", 2*time.Second, "how long to take payments")
	die := flag.Bool("die", false, "kill the process at a random moment")
	flag.Parse()
	if *die {
		time.AfterFunc(rand.N(max(*life, 1)), kill)
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	defer stop()
	ctx, cancel := context.WithTimeout(ctx, *life)
	defer cancel()
	if err := run(ctx, os.Stdout, *dir, 100*time.Millisecond); err != nil {
		log.Fatal(err)
	}
}

// kill ends this process like kill -9: no deferred call runs and no file is closed.
func kill() {
	if self, err := os.FindProcess(os.Getpid()); err == nil {
		_ = self.Kill()
	}
}

var customers = []string{"ann", "bob", "eve"}

// run takes payments until ctx ends. Each customer pays at random intervals.
func run(ctx context.Context, out io.Writer, dir string, pause time.Duration) (err error) {
	db, err := kv.Open(dir)
	if err != nil {
		return err // kv.ErrLocked if another run has the directory open
	}
	defer func() { err = errors.Join(err, db.Close()) }()
	l, err := openLedger(context.WithoutCancel(ctx), db)
	if err != nil {
		return err
	}
	if err := look(context.WithoutCancel(ctx), out, l); err != nil {
		return err
	}
	fmt.Fprintf(out, "taking payments in %s: kill -9 %d\n", dir, os.Getpid())
	if err := take(ctx, log.New(out, "", 0), l, pause); err != nil {
		return err
	}
	fmt.Fprintln(out, "closed in order")
	return l.end(context.WithoutCancel(ctx))
}

// look reports the state of the ledger and begins a run.
func look(ctx context.Context, out io.Writer, l *ledger) error {
	receipts, err := l.audit(ctx)
	if err != nil {
		return err
	}
	fmt.Fprintf(out, "%d receipts, and the accounts agree with them\n", len(receipts))
	killed, err := l.begin(ctx)
	if err != nil || killed == 0 {
		return err
	}
	lost := map[string]int{}
	for _, r := range receipts[killed-1:] {
		lost[r.customer] += r.amount
	}
	fmt.Fprintf(out, "the last run was killed, and this is not lost: %s\n", list(lost))
	return nil
}

// list formats the sums that customers have paid.
func list(paid map[string]int) string {
	var parts []string
	for _, customer := range slices.Sorted(maps.Keys(paid)) {
		parts = append(parts, fmt.Sprintf("%d of %s", paid[customer], customer))
	}
	if parts == nil {
		return "nothing was paid"
	}
	return strings.Join(parts, ", ")
}

// take takes payments of all customers until ctx ends, and prints receipts.
func take(ctx context.Context, out *log.Logger, l *ledger, pause time.Duration) error {
	var tills sync.WaitGroup
	errs := make([]error, len(customers))
	for i, customer := range customers {
		tills.Go(func() {
			for errs[i] == nil && wait(ctx, rand.N(2*pause)) {
				var r receipt
				r, errs[i] = l.pay(context.WithoutCancel(ctx), customer, 1+rand.IntN(50))
				if errs[i] == nil {
					out.Print(r) // after pay has returned: a printed receipt cannot be lost
				}
			}
		})
	}
	tills.Wait()
	return errors.Join(errs...)
}

// wait returns false if ctx ends first.
func wait(ctx context.Context, d time.Duration) bool {
	select {
	case <-ctx.Done():
		return false
	case <-time.After(d):
		return true
	}
}
