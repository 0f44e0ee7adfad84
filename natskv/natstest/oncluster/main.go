// Oncluster runs a Go program as three processes on a new cluster of three NATS servers, all on the
// loopback interface. The only argument of each process is the list of the servers' addresses, each
// time beginning with another server. When the processes have exited, the cluster is removed.
//
//	go run ./natskv/natstest/oncluster ./natskv/examples/tickets
package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"sync"
	"syscall"
	"time"

	"github.com/revkv/kv/natskv/natstest/internal/loopback"
)

const (
	servers      = 3
	startTimeout = 3 * time.Minute
)

func main() {
	loopback.Main()
	log.SetFlags(0)
	if len(os.Args) != 2 {
		log.Fatal("usage: oncluster package")
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	err := run(ctx, os.Args[1], os.Stdout)
	stop()
	if err != nil {
		log.Fatal(err)
	}
}

func run(ctx context.Context, pkg string, out *os.File) error {
	dir, err := os.MkdirTemp("", "oncluster")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	program := filepath.Join(dir, "program.exe")
	if output, err := exec.CommandContext(ctx, "go", "build", "-o", program, pkg).CombinedOutput(); err != nil {
		return fmt.Errorf("build %s: %w\n%s", pkg, err, output)
	}

	starting, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()
	cluster, err := loopback.Start(starting, servers, dir, "")
	if err != nil {
		return err
	}
	defer cluster.Close()

	errs := make([]error, servers)
	var running sync.WaitGroup
	for i := range errs {
		running.Go(func() { errs[i] = loopback.Run(ctx, out, program, cluster.URL(i)) })
	}
	running.Wait()
	return errors.Join(errs...)
}
