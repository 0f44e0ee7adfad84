package clitest

import (
	"bytes"
	"sync"
	"sync/atomic"

	"github.com/stretchr/testify/assert"

	"github.com/revkv/kv/cmd/kv/internal/input/inputtest"
	"github.com/revkv/kv/internal/testkit/proxy"
)

// Tapped returns a server's place behind a link that shows the traffic to two functions before it
// delivers it. Either can be nil.
func (p *Place) Tapped(onRequest, onResponse func(data []byte)) *Place {
	tap := func(see func([]byte)) func([]byte) []byte {
		return func(data []byte) []byte {
			if see != nil {
				see(data)
			}
			return data
		}
	}
	link := proxy.NewSwitch(p.T)
	link.EditRequests = tap(onRequest)
	link.EditResponses = tap(onResponse)
	link.Forward(p.Conn.ConnectedAddr())
	return &Place{T: p.T, Flags: []string{"--server", link.URL(), "--timeout", "1m"}, Conn: p.Conn}
}

// Counting returns a server's place, and how often its requests have contained a text.
func (p *Place) Counting(text string) (*Place, *atomic.Int64) {
	n := new(atomic.Int64)
	return p.Tapped(func(data []byte) { n.Add(int64(bytes.Count(data, []byte(text)))) }, nil), n
}

// Before returns a server's place that calls f before it delivers the first request with a text.
func (p *Place) Before(text string, f func()) *Place {
	var once sync.Once
	return p.Tapped(func(data []byte) {
		if bytes.Contains(data, []byte(text)) {
			once.Do(f)
		}
	}, nil)
}

// RewritingAt returns the place of a server behind a proxy. That rewrites a file before it delivers
// the first request with a text.
func (p *Place) RewritingAt(text, name string, content []byte) *Place {
	var once sync.Once
	link := proxy.NewSwitch(p.T)
	link.EditRequests = func(chunk []byte) []byte {
		if bytes.Contains(chunk, []byte(text)) {
			once.Do(func() { assert.NoError(p.T, inputtest.RewriteFile(name, content)) })
		}
		return chunk
	}
	link.Forward(p.Conn.ConnectedAddr())
	return &Place{T: p.T, Flags: []string{"--server", link.URL(), "--timeout", "1m"}}
}
