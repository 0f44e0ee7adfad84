package natskv_test

import (
	"testing"

	"github.com/revkv/kv"
	"github.com/revkv/kv/kvtest"
	"github.com/revkv/kv/natskv/natsplace"
)

// The client over a connection follows the specification of buckets.
func TestConnectSpecification(t *testing.T) {
	kvtest.Run(t, func(t testing.TB) kvtest.Place {
		_, js := connect(t, kv.New())
		return overConnection{natsplace.New(t, js)}
	})
}

type overConnection struct{ *natsplace.Place }

// Skip leaves out scripts that depend on the client alone.
func (overConnection) Skip(s kvtest.Script) bool {
	return s.Name == "deleted-bucket" || // its watchers continue with the new bucket
		s.Name == "long-key" // it has no error for that, and returns the server's
}
