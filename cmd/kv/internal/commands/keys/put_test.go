package keys

import (
	"bytes"
	"context"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/cmd/kv/internal/clitest"
)

// The link imitates a rollup that meets an expiry, and so removes its own message.
func TestWriteThatItsRollupHasRemovedFails(t *testing.T) {
	t.Parallel()
	p := clitest.NewServer(t)
	p.Step("add B --transactions --history 5")
	stream := p.Stream()
	var rolledUp atomic.Bool
	unlucky := p.Tapped(func(data []byte) {
		rolledUp.Store(bytes.Contains(data, []byte("Nats-Rollup: sub")))
	}, func(data []byte) {
		if bytes.Contains(data, []byte(`"stream":"KV_B"`)) && rolledUp.Swap(false) {
			assert.NoError(t, stream.Purge(context.Background()))
		}
	})
	for _, write := range []string{"put B k new --ttl 1h", "purge B k -f"} {
		p.Step("put B k old")
		p.Step(write)
		p.Step("put B k old")
		assert.Contains(t, unlucky.Step("!"+write), "outcome unknown")
	}
}

func TestPutOfNewKeyKeepsTheLimitOfItsSize(t *testing.T) {
	t.Parallel()
	p := clitest.NewServer(t)
	p.Step("add B --max-value-size 100")
	p.Step("put B fits " + strings.Repeat("x", 100))
	p.Step("!put B large " + strings.Repeat("x", 101))
}

func TestPutUsesRoomThatAnotherSweepHasMade(t *testing.T) {
	t.Parallel()
	p, value := clitest.NewServer(t), strings.Repeat("x", 2000)
	p.Step("add B --transactions --history 5 --delete-marker-ttl 1s --max-bucket-size 3000")
	p.Step("put B k0 " + value)
	p.PublishAll(1, nats.Header{"KV-Operation": {"DEL"}, "Revkv-Deadline": {"key+1"}})
	stream := p.Stream()
	overtaken := p.Before("CONSUMER.DELETE", func() { // the listing of the markers is complete
		assert.NoError(t, stream.Purge(context.Background(), jetstream.WithPurgeSubject("$KV.B.k0")))
		p.PublishAll(1, nil)
	})
	overtaken.Step("put B new " + value)
}

func TestValueAtTheLimit(t *testing.T) {
	p := clitest.NewDirectory(t)
	p.KV("add", "B", "--max-value-size", "128KiB")
	value := strings.Repeat("\x01", 128<<10)
	require.Zero(t, p.Pipe(strings.NewReader(value), "put B k").Status)
	require.Contains(t, p.Pipe(strings.NewReader(value+"x"), "put B k").Err, "exceeds 131072 bytes")
	export := p.KV("export", "B").Out
	require.Zero(t, p.Pipe(strings.NewReader(export), "import --into B").Status)
	require.Equal(t, value, p.KV("get", "B", "k", "--raw").Out)
}

func TestTTLOnAPermanentValueGetsANote(t *testing.T) {
	t.Parallel()
	inAllPlaces(t, func(t *testing.T, p *clitest.Place) {
		p.Step("add B --history 5 --marker-ttl 1s")
		p.Step("put B a 1")
		p.Step("put B b 1")
		for _, line := range []string{"put B a 2 --ttl 1h", "update B b 2 2 --ttl 1h"} {
			said := p.Try(strings.Fields(line)...).Err
			if strings.Contains(said, "an older value would return") { // only a NATS server rejects it
				return
			}
			assert.Regexp(t, "Note: .*removed with its history", said)
		}
		for _, line := range []string{"put B a 3 --ttl 1h", "put B new 1 --ttl 1h", "put B b 3", "put B b 4"} {
			assert.NotContains(t, p.KV(strings.Fields(line)...).Err, "permanent", line)
		}
	})
}
