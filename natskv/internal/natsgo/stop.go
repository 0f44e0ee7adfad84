package natsgo

import (
	"context"
)

// StopWatcher stops a watcher, but waits for that only until ctx is done. The Stop of nats.go asks
// the server to delete the consumer, which takes the client's whole timeout on a dead connection.
// Its error is of no use to callers, because the server deletes an unused consumer by itself.
func StopWatcher(ctx context.Context, w interface{ Stop() error }) {
	stopped := make(chan struct{})
	go func() {
		defer close(stopped)
		_ = w.Stop()
	}()
	select {
	case <-stopped:
	case <-ctx.Done():
	}
}
