package replica

import (
	"context"
	"time"
)

// A budget limits the rate of background requests. It is a token bucket with two tokens, which can
// go into debt for a request that must not wait.
type budget struct {
	spacing time.Duration // between tokens
	fullAt  time.Time     // when both tokens are available
}

// readyAt returns when one token is available.
func (b *budget) readyAt() time.Time { return b.fullAt.Add(-b.spacing) }

// spend takes a token.
func (b *budget) spend() { b.fullAt = later(b.fullAt, time.Now()).Add(b.spacing) }

// pace waits until the budget allows a request, or a caller or a batch is waiting.
func (s *session) pace(ctx context.Context) error {
	for !s.urgent && time.Now().Before(s.budget.readyAt()) {
		due := s.budget.readyAt()
		var progress <-chan struct{}
		if s.applier != nil && s.layout.partial {
			progress = s.applier.progress
			due = s.withBatchDue(due, s.applier.position())
		}
		select {
		case <-time.After(time.Until(due)):
			s.urgent = due.Before(s.budget.readyAt())
		case <-progress:
		case <-s.demand:
			s.urgent = s.isDemanded()
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
	return nil
}

// spend charges a background request to the budget.
func (s *session) spend() {
	if !s.urgent {
		s.budget.spend()
	}
}
