package replica

import (
	"cmp"
	"context"
	"errors"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/revkv/kv/natskv/internal/streamcfg"
)

const (
	// A server that starts or stops can drop a request. On a slow link, a response can also wait
	// behind one large message, so the timeout doubles if it expires during a backlog.
	minRequestTimeout = 5 * time.Second
	maxRequestTimeout = 160 * time.Second

	// maxTransitTime is how long the largest message may block the connection: 1 MB at 10 kB/s.
	maxTransitTime = 100 * time.Second

	// maxRequestTime ends a request even if a backlog of messages is still arriving.
	maxRequestTime = 10 * time.Minute

	watchdogInterval = 250 * time.Millisecond
)

// The operations that need a permission, as they appear in subjects.
const (
	opStreamInfo     = "STREAM.INFO."
	opCreateConsumer = "CONSUMER.CREATE."
	opDeleteConsumer = "CONSUMER.DELETE."
	opFlowControl    = "$JS.FC."
)

var errNoResponse = errors.New("the server does not respond")

// A link sends the replicator's requests. It times them out, and finds the real cause of a timeout.
type link struct {
	nc        *nats.Conn
	stream    string
	shortest  time.Duration
	timeout   atomic.Int64 // a time.Duration
	latency   atomic.Int64 // of the last response, a time.Duration
	arrivedAt atomic.Int64 // when the last message arrived, in Unix nanoseconds
	createdAt atomic.Int64 // the timestamp of the last message, by the server's clock
	ahead     atomic.Int64 // that clock is ahead by at most this time.Duration
	hasFeed   atomic.Bool  // a consumer may be sending values
}

func newLink(nc *nats.Conn, bucket string, timeout time.Duration) *link {
	l := &link{nc: nc, stream: streamcfg.StreamPrefix + bucket, shortest: timeout}
	l.timeout.Store(int64(timeout))
	return l
}

func (l *link) requestTimeout() time.Duration { return time.Duration(l.timeout.Load()) }

func (l *link) extendTimeout() {
	l.timeout.Store(int64(min(2*l.requestTimeout(), maxRequestTimeout)))
}

// relaxTimeout lets a timeout below minRequestTimeout grow, in case the server is only slow.
func (l *link) relaxTimeout() {
	if timeout := l.requestTimeout(); timeout < minRequestTimeout {
		l.timeout.Store(int64(timeout + watchdogInterval))
	}
}

// shortenTimeout halves the timeout, unless the last response would then have been late.
func (l *link) shortenTimeout() {
	if half := l.requestTimeout() / 2; time.Duration(l.latency.Load()) < half {
		l.timeout.Store(int64(max(half, l.shortest)))
	}
}

// lookup runs a request for the stream info of a bucket. If the server denies the permission, it
// returns that error instead of waiting for the deadline.
func lookup[T any](ctx context.Context, nc *nats.Conn, bucket string, do func(context.Context) (T, error)) (T, error) {
	return watched(ctx, newLink(nc, bucket, minRequestTimeout), opStreamInfo, 0, do)
}

// request runs a request of the replicator.
func request[T any](ctx context.Context, l *link, op string, do func(context.Context) (T, error)) (T, error) {
	// The deadline also keeps the client from applying its default timeout.
	ctx, cancel := context.WithTimeoutCause(ctx, maxRequestTime, errNoResponse)
	defer cancel()
	result, err := watched(ctx, l, op, l.requestTimeout(), do)
	if err != nil && err == ctx.Err() {
		err = context.Cause(ctx) // why the session has ended
	}
	return result, err
}

// watched calls do, and cancels it if its permission is denied or a timeout other than 0 expires.
// If parent is done, it returns its error. The cause of a caller's context can be any error of the
// program, as in an errgroup, and would pass for the response of the server.
func watched[T any](
	parent context.Context, l *link, op string, timeout time.Duration, do func(context.Context) (T, error),
) (T, error) {
	ctx, cancel := context.WithCancelCause(parent)
	defer cancel(nil)
	known := l.denial(op)
	go func() { cancel(l.watchdog(ctx, op, known, timeout)) }()
	sent := time.Now()
	result, err := do(ctx)
	if err == nil {
		l.latency.Store(int64(time.Since(sent)))
	}
	if err != nil && ctx.Err() != nil {
		err = cmp.Or(parent.Err(), context.Cause(ctx))
	}
	if errors.Is(err, errNoResponse) || errors.Is(err, context.DeadlineExceeded) {
		err = l.explain(op, err)
	}
	return result, err
}

// watchdog returns when ctx is done or a request should be given up.
func (l *link) watchdog(ctx context.Context, op string, known error, timeout time.Duration) error {
	began := time.Now()
	for {
		if err := sleep(ctx, watchdogInterval); err != nil {
			return err
		}
		if denied := l.denial(op); denied != nil && denied != known {
			return denied
		}
		if timeout > 0 && l.isOverdue(began, timeout) && !l.wasBlocked(ctx) {
			return errNoResponse
		}
	}
}

// isOverdue reports whether the wait for a response has timed out. The timeout does not run while
// messages arrive, because the response can be queued behind them, even if the server has none
// pending. That ends with a message that was written after the response was due.
func (l *link) isOverdue(began time.Time, timeout time.Duration) bool {
	silence := time.Since(began)
	if !l.hasMessageSince(began.Add(timeout)) {
		silence = min(silence, time.Since(time.Unix(0, l.arrivedAt.Load())))
	}
	return silence > timeout
}

// wasBlocked is for a wait that is about to time out. A large message on a slow link delays everything
// behind it, and nothing shows its progress. Giving up would end the session, and the next one would
// download the message again. So wasBlocked waits for the response to a ping, which follows all that the
// server has sent, and reports whether that was held up by a large message.
func (l *link) wasBlocked(ctx context.Context) bool {
	if !l.hasFeed.Load() {
		return false
	}
	began := time.Now()
	ctx, cancel := context.WithTimeout(ctx, maxTransitTime)
	defer cancel()
	before := l.nc.Stats().InBytes
	_ = l.nc.FlushWithContext(ctx)                       // without a response, the link may still have delivered a message
	const largeMessage, slowPing = 64 << 10, time.Second // a distant server with other traffic is no reason to wait
	return time.Since(began) >= slowPing && l.nc.Stats().InBytes-before >= largeMessage
}

// hasMessageSince reports whether the last message was certainly written after a local time.
func (l *link) hasMessageSince(t time.Time) bool {
	return l.createdAt.Load()-l.ahead.Load() > t.UnixNano()
}

// noteClock records the server's clock from the response to a request that was sent at a time.
func (l *link) noteClock(stamped, sent time.Time) { l.ahead.Store(int64(stamped.Sub(sent))) }

// noteDelivery records a message of a consumer. Its reply subject ends with its timestamp and the
// number of pending messages.
func (l *link) noteDelivery(reply string, now time.Time) {
	if !strings.HasPrefix(reply, ackPrefix) {
		return
	}
	l.arrivedAt.Store(now.UnixNano())
	rest, _ := cutLastToken(reply)
	_, timestamp := cutLastToken(rest)
	if created, err := strconv.ParseInt(timestamp, 10, 64); err == nil {
		l.createdAt.Store(created)
	}
}

func cutLastToken(subject string) (rest, last string) {
	dot := strings.LastIndexByte(subject, '.')
	return subject[:max(dot, 0)], subject[dot+1:]
}

// explain returns the permission error that caused a timeout of an operation, or else the timeout.
func (l *link) explain(op string, timeout error) error {
	if denied := l.denial(op); denied != nil {
		return denied
	}
	return timeout
}

// denial returns the connection's last error if it denies an operation on the stream, or the
// subscription to an inbox. A server reports both asynchronously, and never answers the request.
func (l *link) denial(op string) error {
	err := l.nc.LastError()
	if !errors.Is(err, nats.ErrPermissionViolation) {
		return nil
	}
	text := err.Error()
	ofStream := strings.Contains(text, "."+l.stream+".") || strings.Contains(text, "."+l.stream+`"`)
	ofInbox := strings.Contains(text, `Subscription to "`+cmp.Or(l.nc.Opts.InboxPrefix, nats.InboxPrefix))
	if ofInbox || ofStream && strings.Contains(text, op) {
		return err
	}
	return nil
}
