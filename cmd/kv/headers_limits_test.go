package main

import (
	"fmt"
	"strings"
	"testing"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/cmd/kv/internal/clitest"
)

func TestStatusHeaderIsRejectedWhereItWouldBreakAKey(t *testing.T) {
	t.Parallel()
	p := clitest.NewServer(t)
	for _, step := range []string{"add B --history 5", "put B a 1", "put B a 2 --header Status:draft", "put B b 1", "del B c -f --header status:old"} {
		p.Step(step)
	}
	for _, step := range []string{
		"del B a -f --header Status:old",
		"purge B a -f --header Status:old",
		"put B a 3 --header Status:100",
		"revert B --at 1 -f --header Status:old",
		"load B --format env --header Status:old < a=3\nb=",
		"load B --format env --header Status:old --delete < a=3",
	} {
		assert.Contains(t, p.Step("!"+step), `the header "Status"`, step)
		assert.Equal(t, "a,2 b,1", p.Values(), step)
	}
	p.Step("load B --format env --header Status:final --delete < a=3\nb=1")
	assert.Equal(t, "a,3 b,1", p.Values())

	said := p.Step(`import --into B < {"key":"a","operation":"DELETE","headers":{"Status":["old"]}}`)
	assert.Contains(t, said, "the header Status is left out")
	assert.Contains(t, p.Step("!get B a"), "not found")
}

func TestStatusHeaderOfADirectoryIsServed(t *testing.T) {
	t.Parallel()
	dir := clitest.NewDirectory(t)
	for _, step := range []string{"add B --history 5", "put B a 1", "del B a -f --header Status:old", "put B c 1", "del B c -f --header Status:100", "put B b 1 --header Status:100"} {
		dir.Step(step)
	}
	url, _ := clitest.Serve(t, dir.Dir)
	p := &clitest.Place{T: t, Flags: []string{"--server", url, "--timeout", "1m"}}
	assert.Contains(t, p.Step("!get B a"), "not found")
	assert.Len(t, p.History("a"), 2)
	assert.Equal(t, 3, strings.Count(p.KV("export", "B").Out, `"Status":[`))

	conn, err := nats.Connect(url, nats.Timeout(clitest.Patience))
	require.NoError(t, err)
	defer conn.Close()
	js, err := jetstream.New(conn, jetstream.WithDefaultTimeout(clitest.Patience))
	require.NoError(t, err)
	b, err := js.KeyValue(t.Context(), "B")
	require.NoError(t, err)
	keys, err := b.Keys(t.Context())
	require.NoError(t, err)
	assert.Equal(t, []string{"b"}, keys)
	c, err := js.CreateConsumer(t.Context(), "KV_B", jetstream.ConsumerConfig{AckPolicy: jetstream.AckNonePolicy})
	require.NoError(t, err)
	for range 5 {
		_, err := c.Next(jetstream.FetchMaxWait(clitest.Patience))
		require.NoError(t, err)
	}

	p.Step("undo B a")
	assert.Equal(t, "a,1 b,1", p.Values())
}

// Whatever the size of its last value, a load with a header writes all keys or none.
func TestLoadCountsItsHeaderBeforeItWrites(t *testing.T) {
	for name, test := range map[string]struct {
		open       func(*testing.T) *clitest.Place
		add, flags string
		largest    int
	}{
		"directory":    {clitest.NewDirectory, "", "", 85},
		"server":       {clitest.NewServer, "", "", 75},
		"TTL":          {clitest.NewServer, "--marker-ttl 1s", "--ttl 1h", 57},
		"transactions": {clitest.NewServer, "--transactions", "", 85},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			p := test.open(t)
			p.Step("add B --max-value-size 100 " + test.add)
			load := func(flags string, size int) string {
				return fmt.Sprintf("load B --format env --header Author:ann %s %s < a=%d\nlong=%0*d", test.flags, flags, size, size, 0)
			}
			for _, flags := range []string{"--dry-run", ""} {
				assert.Contains(t, p.Step("!"+load(flags, test.largest+1)), "long")
				assert.Empty(t, p.Values())
			}
			assert.Contains(t, p.Step(load("", test.largest)), "2 keys")
		})
	}
}

func TestLoadWithAHeaderAcceptsALargeValueThatItDoesNotWrite(t *testing.T) {
	t.Parallel()
	p := clitest.NewDirectory(t)
	long := strings.Repeat("x", 100)
	p.Step("add B --max-value-size 100")
	p.Step("put B long " + long)
	said := p.Step("load B --format env --header Author:ann < a=1\nlong=" + long)
	assert.Contains(t, said, "Loaded 1 key into bucket B, and 1 had their value already")
	assert.Equal(t, "a,1 long,"+long, p.Values())
}

func TestRollbackCountsItsHeaderBeforeItWrites(t *testing.T) {
	t.Parallel()
	p := clitest.NewServer(t)
	for _, step := range []string{"add B --history 5 --max-value-size 100", "put B a 1", "put B z " + strings.Repeat("x", 30), "put B a 2", "put B z 2"} {
		p.Step(step)
	}
	assert.Contains(t, p.Step("!revert B --at 2 -f --header Author:annabelle"), "with its headers")
	assert.Equal(t, "a,2 z,2", p.Values())
}
