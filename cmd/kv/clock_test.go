package main

import (
	"fmt"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/cmd/kv/internal/clitest"
	"github.com/revkv/kv/natskv"
)

// aheadOfTheClock returns a directory whose bucket B has a revision of 2020, and one from the future.
func aheadOfTheClock(t *testing.T) *clitest.Place {
	p := clitest.NewDirectory(t)
	p.KV("import", clitest.TempFile(t, "B.jsonl", fmt.Sprintf(`{"format":"revkv-export","version":1,"config":{"bucket":"B","history":5},"newest":2}
{"revision":1,"key":"a","operation":"PUT","created":"2020-01-01T00:00:00Z","value":""}
{"revision":2,"key":"b","operation":"PUT","created":%q,"value":""}
{"records":2}`, time.Now().AddDate(1, 0, 0).Format(time.RFC3339))))
	return p
}

func TestTimeInDoubtIsRejected(t *testing.T) {
	t.Parallel()
	p := aheadOfTheClock(t)
	for _, step := range []string{"revert B -f", "revert B -f --partial", "get B a", "ls B"} {
		require.Contains(t, p.Step("!"+step+" --at 2021-01-01"), "Give --at a revision", step)
	}
	require.Equal(t, "a\nb\n", p.KV("ls", "B").Out)
	require.Contains(t, p.KV("history", "B", "--since", "2021-01-01", "--json").Out, `"b"`)
	p.Step("revert B -f --at 1")
	require.Equal(t, "a\n", p.KV("ls", "B").Out)
}

func TestConsumerStartsAtATimeInDoubt(t *testing.T) {
	t.Parallel()
	aheadOfTheClock(t).WithDB(func(db *kv.DB) error {
		conn, err := natskv.Connect(db)
		require.NoError(t, err)
		defer conn.Close()
		js, err := jetstream.New(conn, jetstream.WithDefaultTimeout(clitest.Patience))
		require.NoError(t, err)
		consumer, err := js.CreateConsumer(t.Context(), "KV_B", jetstream.ConsumerConfig{
			DeliverPolicy: jetstream.DeliverByStartTimePolicy, OptStartTime: new(time.Date(2021, 1, 1, 0, 0, 0, 0, time.UTC)),
		})
		require.NoError(t, err)
		require.EqualValues(t, 1, consumer.CachedInfo().NumPending)
		return nil
	})
}
