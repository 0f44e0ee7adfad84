package main

import (
	"bytes"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/revkv/kv/cmd/kv/internal/clitest"
)

func TestServerFiltersByPrefix(t *testing.T) {
	t.Parallel()
	p := clitest.NewServer(t)
	p.Step("add B")
	p.Step("load B --format env < other.a=1\nother.b=2\neu.shop=3\n")
	var others atomic.Int64
	tapped := p.Tapped(nil, func(data []byte) { others.Add(int64(bytes.Count(data, []byte("other.")))) })
	for _, c := range []struct{ line, shown, left string }{
		{"ls B", "eu.user-1\neu.user-2.x\n", "eu.user-1 eu.user-2.x"},
		{"ls B *.*", "eu.user-1\n", "eu.user-1 eu.user-2.x"},
		{"watch B --revision 1 --once", "eu.user-1", "eu.user-1 eu.user-2.x"},
		{"del B --force", "", ""},
		{"purge B --force", "", ""},
		{"load B --format env --delete", "", "eu.user-3"},
	} {
		p.Step("put B eu.user-1 4")
		p.Step("put B eu.user-2.x 5")
		r := clitest.Succeeded(t, tapped.Pipe(strings.NewReader("3=6\n"), c.line+" --prefix eu.user-"))
		assert.Contains(t, r.Out, c.shown, c.line)
		assert.NotContains(t, r.Out, "eu.shop", c.line)
		assert.Zero(t, others.Swap(0), c.line)
		assert.Equal(t, strings.Fields("eu.shop "+c.left+" other.a other.b"), strings.Fields(p.KV("ls", "B").Out), c.line)
	}
}
