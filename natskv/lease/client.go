package lease

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/revkv/kv/natskv/internal/natsgo"
)

const (
	// requestTimeout is the default of nats.go, which applies it only to contexts without a deadline.
	requestTimeout    = 5 * time.Second
	maxRenewalTimeout = 3 * time.Second // of the first attempt
	maxRequestTimeout = time.Minute
	maxRetryInterval  = time.Second
	// patience is how long calls that do not wait for the lease retry transient errors. It covers
	// an election in a cluster.
	patience = 15 * time.Second
)

// candidateTimeouts returns the range of the timeouts of requests for a lease that is not held.
func candidateTimeouts(ttl time.Duration) (shortest, longest time.Duration) {
	return requestTimeout, max(requestTimeout, min(ttl/3, maxRequestTimeout))
}

// holderTimeouts returns the range of the timeouts of a holder. It leaves time for several attempts
// to renew the lease before it expires.
func holderTimeouts(ttl time.Duration) (shortest, longest time.Duration) {
	return min(ttl/6, maxRenewalTimeout), min(ttl/3, maxRequestTimeout)
}

// A client makes the requests for one key, each with its own timeout. It is not safe for concurrent
// use.
type client struct {
	bucket        jetstream.KeyValue
	conn          *nats.Conn // nil if the bucket has none, or it is unknown
	key           string
	log           *slog.Logger
	retryInterval time.Duration // between the starts of two attempts

	// The timeout of a request is twice the duration of the previous one, within these limits. So
	// a lost message is retried early, and a slow link still makes progress.
	minTimeout, maxTimeout time.Duration
	lastDuration           time.Duration

	roundTrip time.Duration // the duration of the fastest request so far
}

// newClient returns a client for a candidate. The logger may be nil.
func newClient(b jetstream.KeyValue, key string, ttl time.Duration, log *slog.Logger) *client {
	if r, ok := b.(interface{ Origin() jetstream.KeyValue }); ok {
		b = r.Origin() // a replica can lag
	}
	if log == nil {
		log = slog.New(slog.DiscardHandler)
	}
	key = strings.Clone(key) // renewals, the release and watchers outlast the call
	c := &client{
		bucket: b, conn: natsgo.Conn(b), key: key, log: log.With("bucket", b.Bucket(), "key", key),
		retryInterval: min(ttl/20, maxRetryInterval),
	}
	c.setTimeouts(candidateTimeouts(ttl))
	return c
}

func (c *client) setTimeouts(shortest, longest time.Duration) {
	c.minTimeout = shortest
	c.maxTimeout = longest
}

// warn logs an error that is not returned.
func (c *client) warn(message string, err error) { c.log.Warn(message, "error", err) }

// do makes one request.
func (c *client) do(ctx context.Context, request func(context.Context) error) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	limited, cancel := context.WithTimeout(ctx, min(max(2*c.lastDuration, c.minTimeout), c.maxTimeout))
	defer cancel()
	earlier := c.violation()
	began := time.Now()
	err := request(limited)
	c.lastDuration = time.Since(began)
	if c.roundTrip == 0 || c.lastDuration < c.roundTrip {
		c.roundTrip = c.lastDuration
	}
	if errors.Is(err, context.DeadlineExceeded) && ctx.Err() == nil {
		if violation := c.violation(); violation != nil && violation != earlier {
			return violation
		}
	}
	return err
}

// violation returns the last error of the connection if it says that the server has forbidden
// reading or writing the key. A candidate needs no permission for consumers, because it can poll.
func (c *client) violation() error {
	if c.conn == nil {
		return nil
	}
	err := c.conn.LastError()
	if !errors.Is(err, nats.ErrPermissionViolation) {
		return nil
	}
	text, name := err.Error(), c.bucket.Bucket()
	ofKey := strings.Contains(text, "$KV."+name+"."+c.key+`"`) && !strings.Contains(text, ".API.CONSUMER.")
	if ofKey || strings.Contains(text, ".STREAM.MSG.GET.KV_"+name+`"`) {
		return err
	}
	return nil
}

func (c *client) get(ctx context.Context) (e jetstream.KeyValueEntry, err error) {
	err = c.do(ctx, func(ctx context.Context) (err error) {
		e, err = c.bucket.Get(ctx, c.key)
		return err
	})
	return e, err
}

func (c *client) create(ctx context.Context, value []byte) (revision uint64, err error) {
	err = c.do(ctx, func(ctx context.Context) (err error) {
		revision, err = c.bucket.Create(ctx, c.key, value)
		return err
	})
	return revision, err
}

func (c *client) update(ctx context.Context, value []byte, last uint64) (revision uint64, err error) {
	err = c.do(ctx, func(ctx context.Context) (err error) {
		revision, err = c.bucket.Update(ctx, c.key, value, last)
		return err
	})
	return revision, err
}

func (c *client) status(ctx context.Context) (s jetstream.KeyValueStatus, err error) {
	err = c.do(ctx, func(ctx context.Context) (err error) {
		s, err = c.bucket.Status(ctx)
		return err
	})
	return s, err
}

// isBucketDeleted reports whether the bucket does not exist. It asks twice, because a server that
// is starting or stopping can briefly deny that it has the bucket.
func (c *client) isBucketDeleted(ctx context.Context) bool {
	if _, err := c.status(ctx); !isNotFound(err) {
		return false
	}
	if !sleepUntil(ctx, time.Now().Add(c.retryInterval)) {
		return false
	}
	_, err := c.status(ctx)
	return isNotFound(err)
}

// diagnose adds the cause to a transient error if the bucket has been deleted. Requests to such a
// bucket fail as they do during an outage.
func (c *client) diagnose(ctx context.Context, err error) error {
	if isTransient(err) && c.isBucketDeleted(ctx) {
		return fmt.Errorf("%w (%w)", errBucketDeleted, err)
	}
	return err
}

// retry calls attempt again after transient errors, for a limited time.
func (c *client) retry(ctx context.Context, attempt func(context.Context) error) error {
	deadline := time.Now().Add(patience)
	for {
		began := time.Now()
		err := c.diagnose(ctx, attempt(ctx))
		if isPermanent(err) || !isTransient(err) || time.Now().After(deadline) {
			return err
		}
		if !sleepUntil(ctx, began.Add(c.retryInterval)) {
			return after(ctx.Err(), err)
		}
		c.warn("lease: request failed", err)
	}
}
