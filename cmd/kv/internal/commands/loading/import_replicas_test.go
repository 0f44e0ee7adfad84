package loading

import (
	"context"
	"testing"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/cmd/kv/internal/clitest"
	"github.com/revkv/kv/internal/testkit/testsize"
)

func TestNewBucketsOfAClusterHaveThreeReplicas(t *testing.T) {
	testsize.SkipIfShort(t, "starts a cluster")
	t.Parallel()
	url := clitest.StartCluster(t)[0].Clients.URL()
	nc, err := nats.Connect(url, nats.Timeout(clitest.Patience))
	require.NoError(t, err)
	defer nc.Close()
	js, err := jetstream.New(nc)
	require.NoError(t, err)
	clitest.Persist(t, func(ctx context.Context) error {
		_, err := js.CreateKeyValue(ctx, jetstream.KeyValueConfig{Bucket: "ready", Replicas: 3})
		return err
	})
	dir := clitest.NewDirectory(t)
	dir.Step("add B")
	export := clitest.TempFile(t, "export.jsonl", dir.KV("export", "B").Out)

	p := &clitest.Place{T: t, Flags: []string{"--server", url, "--timeout", "1m"}}
	for _, c := range []struct {
		step, bucket string
		replicas     int
	}{
		{"add added", "added", 3},
		{"add transactional --transactions", "transactional", 3},
		{"add single --replicas 1", "single", 1},
		{"add single", "single", 1},
		{"import " + export, "B", 3},
		{"import " + export + " --as two --replicas 2", "two", 2},
	} {
		p.Step(c.step)
		stream, err := js.Stream(t.Context(), "KV_"+c.bucket)
		require.NoError(t, err)
		assert.Equal(t, c.replicas, stream.CachedInfo().Config.Replicas, c.step)
	}
	p.Step("!import " + export + " --as five --replicas 5")
	p.Step("!info five")
}
