package replica

import (
	"context"
	"errors"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

// closeTimeout is how long Close waits for the deletion of consumers.
const closeTimeout = time.Second

// deleteAttempts is how often a deletion is sent before the consumer is left to the server.
const deleteAttempts = 3

// A janitor deletes abandoned consumers in the background. A server would remove them after five
// seconds without a subscriber, but until then they count against its limit, and a half-open
// connection keeps the subscriber alive for minutes. Only the control goroutine calls its methods.
type janitor struct {
	link      *link
	ctx       context.Context
	cancel    context.CancelFunc
	deletions []*deletion
}

type deletion struct {
	consumer string
	attempt  int
	done     chan struct{}
	err      error // valid after done
}

func newJanitor(l *link) *janitor {
	j := &janitor{link: l}
	j.ctx, j.cancel = context.WithCancel(context.Background())
	return j
}

// delete starts to delete a consumer.
func (j *janitor) delete(stream jetstream.Stream, consumer string) { j.send(stream, consumer, 1) }

func (j *janitor) send(stream jetstream.Stream, consumer string, attempt int) {
	d := &deletion{consumer: consumer, attempt: attempt, done: make(chan struct{})}
	j.deletions = append(j.deletions, d)
	if !j.link.nc.IsConnected() {
		d.err = errDisconnected
		close(d.done)
		return
	}
	go func() {
		defer close(d.done)
		_, d.err = request(j.ctx, j.link, opDeleteConsumer, func(ctx context.Context) (struct{}, error) {
			return struct{}{}, stream.DeleteConsumer(ctx, consumer)
		})
	}()
}

// retry forgets finished deletions, and repeats those that may not have reached the server. It
// returns how many it has repeated.
func (j *janitor) retry(stream jetstream.Stream) (repeated int) {
	started := j.deletions
	j.deletions = nil
	for _, d := range started {
		select {
		case <-d.done:
			lost := errors.Is(d.err, errDisconnected) || errors.Is(d.err, errNoResponse) || errors.Is(d.err, nats.ErrNoResponders)
			if lost && d.attempt < deleteAttempts {
				j.send(stream, d.consumer, d.attempt+1)
				repeated++
			}
		default:
			j.deletions = append(j.deletions, d)
		}
	}
	return repeated
}

// wait waits for the deletions in progress.
func (j *janitor) wait(ctx context.Context) error {
	for _, d := range j.deletions {
		select {
		case <-d.done:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
	return nil
}

// close gives the deletions in progress a moment, and cancels the rest.
func (j *janitor) close() {
	timer := time.AfterFunc(closeTimeout, j.cancel)
	defer timer.Stop()
	defer j.cancel()
	for _, d := range j.deletions {
		<-d.done
	}
}
