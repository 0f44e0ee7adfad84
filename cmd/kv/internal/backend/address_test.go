package backend

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestCheckAddress(t *testing.T) {
	for url, want := range map[string]string{
		"http://127.0.0.1:8080/token/": "the address of a web page",
		"nats://user:secret@host:":     "nats://user:<password>@host: has no port",
	} {
		require.ErrorContains(t, CheckAddress(url), want)
	}
	require.NoError(t, CheckAddress("127.0.0.1:4222"))
	require.NoError(t, CheckAddress("tls://a.example.com,tls://b.example.com"))
}
