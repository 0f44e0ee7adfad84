package replica

import (
	"bytes"
	"context"
	"time"

	"github.com/nats-io/nats.go"
)

const (
	slowRate  = 20_000  // the bytes in a sample that any link can send
	maxUnsent = 1 << 20 // bounds the wait for a backlog
	probeSize = 40_000  // of the request that measures a link
)

// A backlog estimates how much of the program's own messages a connection has yet to send. The request
// of a probe waits behind them. The client counts only what it has passed to the system.
type backlog struct {
	sent uint64 // in the last sample
	rate uint64 // the bytes in a sample that the link has been seen to send

	likely   uint64 // the bytes that remain at that rate
	possible uint64 // those that remain at slowRate
}

// add takes the bytes of a sample.
func (b *backlog) add(sent uint64) {
	b.sent = sent
	b.likely += sent
	b.likely -= min(b.likely, max(b.rate, slowRate))
	b.possible += sent
	b.possible -= min(b.possible, slowRate)
}

// confirm finds out with a ping whether the link has kept up with the last sample.
func (b *backlog) confirm(ctx context.Context, nc *nats.Conn) {
	if b.likely == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, sampleInterval) // the client's own timers must not enter a bubble
	defer cancel()
	if nc.FlushWithContext(ctx) == nil {
		*b = backlog{rate: max(b.rate, b.sent)}
	}
}

// samples returns how long the backlog can take. The link may have become slower than it was seen to be,
// so it also times a large request on a second connection. That alone would not do, because the second
// connection can have a faster route.
func (b *backlog) samples(ctx context.Context, probe *nats.Conn, subject string) (int, error) {
	if b.possible == 0 {
		return 0, nil
	}
	blanks := bytes.Repeat([]byte{' '}, int(min(probeSize, probe.MaxPayload()))) // a server takes them for no options
	began := time.Now()
	if _, err := firstAnswered(ctx, probe, blanks, subject); err != nil {
		return 0, err
	}
	perByte := time.Since(began) / time.Duration(max(len(blanks), 1))
	measured := perByte * time.Duration(min(b.possible, maxUnsent)) / sampleInterval
	return max(int(measured), int(min(b.likely, maxUnsent)/slowRate)), nil
}
