package task

import (
	"context"
	"os"
	"os/signal"
	"syscall"
	"time"
)

// hangupEcho is how long a further SIGHUP counts as the same one. Both a terminal that is closed and
// its shell send one.
const hangupEcho = time.Second

// Interruptible returns a context that SIGINT, SIGTERM and SIGHUP cancel, so that a command removes
// its temporary files. A second signal kills the process.
func Interruptible() (context.Context, context.CancelFunc) {
	signals := []os.Signal{os.Interrupt, syscall.SIGTERM}
	echoes := make(chan os.Signal, 1)
	if !signal.Ignored(syscall.SIGHUP) { // as under nohup
		signals = append(signals, syscall.SIGHUP)
		signal.Notify(echoes, syscall.SIGHUP)
	}
	ctx, stop := signal.NotifyContext(context.Background(), signals...)
	context.AfterFunc(ctx, func() {
		stop()
		time.Sleep(hangupEcho)
		signal.Stop(echoes)
	})
	return ctx, stop
}

// Survive keeps a signal from killing the process. Unlike signal.Ignore, it does not affect child
// processes.
func Survive(sig os.Signal) { signal.Notify(make(chan os.Signal, 1), sig) }
