package replica

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

// ErrNoSubscription means that the server has rejected a subscription because of its limit.
var ErrNoSubscription = fmt.Errorf("%w; raise max_subscriptions of the server or the account, or open fewer buckets on one connection",
	nats.ErrMaxSubscriptionsExceeded)

// bindDelay is how long a subscription may take to become known to the server of its consumer.
const bindDelay = 500 * time.Millisecond

// lacksSlot reports whether a consumer was prevented by the limit of consumers or of subscriptions.
func lacksSlot(err error) bool {
	return errors.Is(err, jetstream.ErrMaximumConsumersLimit) || errors.Is(err, ErrNoSubscription)
}

// checkBound returns ErrNoSubscription if the subscription of a new push consumer was rejected. The
// error of the connection can concern any earlier subscription, so the server must confirm it.
func (s *session) checkBound(ctx context.Context, c *consumer, cfg jetstream.ConsumerConfig) error {
	if c.bound || s.link.nc.LastError() != nats.ErrMaxSubscriptionsExceeded {
		return nil
	}
	if err := sleep(ctx, bindDelay); err != nil {
		return err
	}
	s.spend()
	same, err := request(ctx, s.link, opCreateConsumer, func(ctx context.Context) (jetstream.PushConsumer, error) {
		return s.stream.CreateOrUpdatePushConsumer(ctx, cfg) // a consumer info would need another permission
	})
	if err == nil && !same.CachedInfo().PushBound {
		return ErrNoSubscription
	}
	return err
}
