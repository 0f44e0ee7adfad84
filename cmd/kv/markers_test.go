package main

import (
	"fmt"
	"strings"
	"testing"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/cmd/kv/internal/clitest"
)

// publishMarkerHeaders gives bucket B a key for each combination of the headers of markers, and
// returns those for which nats.go reads a value.
func publishMarkerHeaders(p *clitest.Place) (hasValue map[string]bool) {
	ctx, js := p.T.Context(), p.JetStream()
	client, err := js.KeyValue(ctx, "B")
	require.NoError(p.T, err)
	hasValue = map[string]bool{}
	for _, op := range []string{"none", "PUT", "DEL", "PURGE", "del", "Purge", "Remove", "MaxAge"} {
		for _, reason := range []string{"none", "MaxAge", "Remove", "DEL", "Later"} {
			key := fmt.Sprintf("k.%s.%s.end", op, reason)
			_, err := client.PutString(ctx, key, "old")
			require.NoError(p.T, err)
			m := &nats.Msg{Subject: "$KV.B." + key, Header: nats.Header{}, Data: []byte("new")}
			for name, value := range map[string]string{"KV-Operation": op, jetstream.MarkerReasonHeader: reason} {
				if value != "none" {
					m.Header.Set(name, value)
				}
			}
			_, err = js.PublishMsg(ctx, m)
			require.NoError(p.T, err)
			_, err = client.Get(ctx, key)
			hasValue[key] = err == nil
		}
	}
	return hasValue
}

func TestOnlyMarkersOfTheClientAreMarkers(t *testing.T) {
	t.Parallel()
	for _, flags := range []string{"", " --transactions"} {
		p := clitest.NewServer(t)
		p.Step("add B --history 5" + flags)
		hasValue := publishMarkerHeaders(p)
		require.True(t, hasValue["k.PUT.none.end"])
		require.False(t, hasValue["k.DEL.none.end"])

		exported := p.Try("export", "B").Out
		imported := clitest.NewDirectory(t)
		require.Zero(t, imported.Pipe(strings.NewReader(exported), "import").Status)
		p.Step("compact B -f")
		listings := map[string]string{"server": p.Try("ls", "B").Out, "export": imported.Try("ls", "B").Out}
		b, err := programOn(p).Bucket(t.Context(), "B")
		require.NoError(t, err)
		for key, want := range hasValue {
			for name, listing := range listings {
				assert.Equal(t, want, strings.Contains(listing, key), "%s in the listing of the %s", key, name)
			}
			assert.Equal(t, want, p.Try("get", "B", key).Status == 0, key)
			e, err := b.Get(t.Context(), key)
			if !want {
				assert.ErrorIs(t, err, kv.ErrKeyNotFound, key)
				continue
			}
			require.NoError(t, err, key)
			history, err := b.History(t.Context(), key)
			require.NoError(t, err, key)
			assert.Len(t, history, 2, key)
			_, err = b.Revert(t.Context(), key, e.Revision)
			assert.NoError(t, err, "a program can write %s again", key)
		}
	}
}

func TestServerSettingsFollowTheLibrary(t *testing.T) {
	t.Parallel()
	p := clitest.NewServer(t)
	p.Step("!add B --transactions --metadata revkv.delete-marker-ttl=1h")
	p.Step("add B --transactions --history 5 --marker-ttl 1500ms --metadata _nats.ver=1")
	p.Step("!edit B --metadata revkv.max-value-size=3")
	p.Step("edit B --description kept")

	// A server counts whole seconds, so it does not raise this TTL.
	assert.NotContains(t, p.Step("put B a 1 --ttl 1s"), "1.5s")
	stream, err := p.JetStream().Stream(t.Context(), "KV_B")
	require.NoError(t, err)
	assert.Equal(t, "1.5s", stream.CachedInfo().Config.SubjectDeleteMarkerTTL.String())
}

func TestWriteReplacesExpiredHistory(t *testing.T) {
	t.Parallel()
	p := clitest.NewServer(t)
	p.Step("add B --transactions --history 5 --delete-marker-ttl 1ns")
	client, err := p.JetStream().KeyValue(t.Context(), "B")
	require.NoError(t, err)
	p.Step("put B a first")
	for _, write := range []string{"put B a new", "create B a new", "update B a new"} {
		p.Step("del B a -f")
		p.Step("!update B a stale 2")
		p.Step(write)
		history, err := client.History(t.Context(), "a")
		require.NoError(t, err)
		assert.Len(t, history, 1, write)
	}
}

func TestWriteSweepsFullBucket(t *testing.T) {
	t.Parallel()
	p := clitest.NewServer(t)
	p.Step("add B --transactions --history 5 --delete-marker-ttl 1ns --max-bucket-size 5000")
	value := strings.Repeat("x", 1000)
	p.Step("put B live " + value)
	for i := range 10 {
		p.Step(fmt.Sprintf("put B k%d %s", i, value))
		p.Step(fmt.Sprintf("del B k%d -f", i))
	}
	assert.Contains(t, p.Step("!put B large "+strings.Repeat(value, 4)), "bucket full")
	assert.Equal(t, value, p.KV("get", "B", "live", "--raw").Out)
}
