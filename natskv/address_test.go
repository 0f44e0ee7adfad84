package natskv_test

import (
	"net/url"
	"testing"

	"github.com/nats-io/nats.go"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/natskv"
	"github.com/revkv/kv/natskv/natskvtest"
)

func TestInProcessConnectionsNameNoServer(t *testing.T) {
	server := natskv.NewServer(kv.New())
	defer server.Close()
	ofServer, err := server.Connect()
	require.NoError(t, err)
	defer ofServer.Close()
	production := func(o *nats.Options) error {
		o.Servers = []string{"nats://nats.example.com:4222"}
		return nil
	}
	for _, nc := range []*nats.Conn{ofServer, natskvtest.Connect(t, nil, production), natskvtest.NewLink(t, nil).JetStream().Conn()} {
		for _, address := range append(nc.Servers(), nc.ConnectedUrl(), nc.ConnectedUrlRedacted(), nc.Opts.Url) {
			u, err := url.Parse(address)
			require.NoError(t, err)
			require.Equal(t, "0", u.Port(), address)
		}
	}
}
