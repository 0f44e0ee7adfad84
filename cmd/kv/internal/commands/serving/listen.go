package serving

import (
	"net"

	"github.com/revkv/kv/cmd/kv/internal/failure"
	"github.com/revkv/kv/cmd/kv/internal/ui"
)

// listen listens on a loopback address. It rejects others, because nothing is encrypted.
func listen(address string) (net.Listener, error) {
	tcp, err := net.ResolveTCPAddr("tcp", address)
	if err != nil {
		return nil, failure.Usagef("--listen %s is not an address such as 127.0.0.1:8080", ui.Quoted(address))
	}
	if !tcp.IP.IsLoopback() {
		return nil, failure.Usagef("--listen %s would let other computers connect: use 127.0.0.1 or [::1]", ui.Quoted(address))
	}
	return net.ListenTCP("tcp", tcp)
}
