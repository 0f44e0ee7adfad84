package main

import (
	"context"
	"os"
	"os/signal"
	"syscall"
)

// interruptible returns a context that SIGINT, SIGTERM and SIGHUP cancel, so that a command removes
// its temporary files. A second SIGINT or SIGTERM kills the process.
func interruptible() (context.Context, context.CancelFunc) {
	signals := []os.Signal{os.Interrupt, syscall.SIGTERM}
	if !signal.Ignored(syscall.SIGHUP) { // as under nohup
		signals = append(signals, syscall.SIGHUP)
		survive(syscall.SIGHUP) // both a terminal that is closed and its shell send one
	}
	ctx, stop := signal.NotifyContext(context.Background(), signals...)
	context.AfterFunc(ctx, stop)
	return ctx, stop
}

// survive keeps a signal from killing the process. Unlike signal.Ignore, it does not affect child
// processes.
func survive(sig os.Signal) { signal.Notify(make(chan os.Signal, 1), sig) }
