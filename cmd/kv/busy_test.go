package main

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/cmd/kv/internal/clitest"
	"github.com/revkv/kv/cmd/kv/internal/ui"
	"github.com/revkv/kv/internal/testkit/testsize"
	"github.com/revkv/kv/natskv"
)

// The bucket B of a busyBucket has the keys calm000, calm001 and so on, which nobody else touches, and
// a few that are overwritten all the time.
const (
	calmKeys = 2000
	hotKeys  = 2
)

var (
	calmKey = regexp.MustCompile(`calm\d+`)
	hotKey  = regexp.MustCompile(`hot\d`)
)

// A busyBucket is on three servers. Its mirror keeps nothing for long, and so answers about half of the
// direct gets with "not found".
type busyBucket struct {
	*clitest.Place
	js      jetstream.JetStream
	history int
}

func newBusyBucket(t *testing.T, nodes []*clitest.ClusterNode, history int) *busyBucket {
	servers := nodes[0].Server.ClientURL() + "," + nodes[1].Server.ClientURL() + "," + nodes[2].Server.ClientURL()
	conn, err := nats.Connect(servers, nats.Timeout(time.Minute))
	require.NoError(t, err)
	t.Cleanup(conn.Close)
	b := &busyBucket{Place: &clitest.Place{T: t, Flags: []string{"--server", servers, "--timeout", "1m"}, Conn: conn}, history: history}
	b.js = b.JetStream()
	for _, cfg := range []jetstream.KeyValueConfig{
		{Bucket: "B", History: uint8(history), Replicas: 3},
		{Bucket: "recent", TTL: 100 * time.Millisecond, Mirror: &jetstream.StreamSource{Name: "B"}},
	} {
		clitest.Persist(t, func(ctx context.Context) error {
			_, err := b.js.CreateKeyValue(ctx, cfg)
			return err
		})
	}
	clitest.AwaitLeader(t, b.js, nodes)
	b.writeCalmKeys("first")
	b.overwrite()
	return b
}

// overwrite writes the hot keys until the test ends.
func (b *busyBucket) overwrite() {
	const perBurst, burstsPerAck = 6, 50
	ctx := b.T.Context()
	subject := func(i int) string { return fmt.Sprint("$KV.B.hot", i%hotKeys) }
	for i := range hotKeys {
		_, err := b.js.Publish(ctx, subject(i), []byte("x"))
		require.NoError(b.T, err)
	}
	var writer sync.WaitGroup
	b.T.Cleanup(writer.Wait)
	writer.Go(func() { // it ignores errors, because the next write replaces a lost one
		for burst := 1; ctx.Err() == nil; burst++ {
			for i := range perBurst {
				_ = b.Conn.Publish(subject(i), []byte("x"))
			}
			if burst%burstsPerAck == 0 { // slow servers get no backlog
				_, _ = b.js.Publish(ctx, subject(0), []byte("x"))
			}
			time.Sleep(time.Millisecond)
		}
	})
}

// writeCalmKeys gives each calm key a value, and returns the last revision.
func (b *busyBucket) writeCalmKeys(value string) (last uint64) {
	var acks []jetstream.PubAckFuture
	for i := range calmKeys {
		ack, err := b.js.PublishAsync(fmt.Sprintf("$KV.B.calm%03d", i), []byte(value))
		require.NoError(b.T, err)
		acks = append(acks, ack)
	}
	for _, ack := range acks {
		select {
		case stored := <-ack.Ok():
			last = max(last, stored.Sequence)
		case err := <-ack.Err():
			require.NoError(b.T, err)
		}
	}
	return last
}

func countDistinct(keys *regexp.Regexp, text string) int {
	found := keys.FindAllString(text, -1)
	slices.Sort(found)
	return len(slices.Compact(found))
}

// calmValues counts the calm keys by their newest value, or by their marker. It asks the leader.
func (b *busyBucket) calmValues() map[string]int {
	counts := map[string]int{}
	for i := range calmKeys {
		request := fmt.Appendf(nil, `{"last_by_subj": "$KV.B.calm%03d"}`, i)
		reply, err := b.Conn.Request("$JS.API.STREAM.MSG.GET.KV_B", request, clitest.Patience)
		require.NoError(b.T, err)
		var response struct{ Message struct{ Hdrs, Data []byte } }
		require.NoError(b.T, json.Unmarshal(reply.Data, &response))
		_, marker, _ := strings.Cut(string(response.Message.Hdrs), "KV-Operation: ")
		marker, _, _ = strings.Cut(marker, "\r")
		counts[marker+string(response.Message.Data)]++
	}
	return counts
}

// calmMessages returns how many messages of calm keys the leader holds.
func (b *busyBucket) calmMessages() (n int) {
	info, err := b.Stream().Info(b.T.Context(), jetstream.WithSubjectFilter("$KV.B.*"))
	require.NoError(b.T, err)
	for subject, messages := range info.State.Subjects {
		if calmKey.MatchString(subject) {
			n += int(messages)
		}
	}
	return n
}

// listings return ways to list the bucket, by name.
func (b *busyBucket) listings() map[string]func() string {
	listings := map[string]func() string{"page": b.pageListing, "natskv.Copy": b.copied, "watch": b.watched}
	for _, line := range []string{
		"ls B", "ls B *", "ls B --json", "history B", "history B *", "history B --since 1h",
		"export B", "export B --format csv", "export B --format json", "export B --format jsonl", "export B --format env",
	} {
		listings[line] = func() string { return strings.ToLower(b.KV(strings.Fields(line)...).Out) }
	}
	for _, flag := range []string{"--nats", "--to-dir"} {
		listings["export B "+flag] = func() string {
			dir := filepath.Join(b.T.TempDir(), "exported")
			b.KV("export", "B", flag, dir)
			return (&clitest.Place{T: b.T, Flags: []string{"--dir", dir}}).KV("ls", "B").Out
		}
	}
	return listings
}

func (b *busyBucket) pageListing() string {
	_, keys := b.RequestPage("GET", "keys?open=&limit=5000", "")
	return keys
}

// watched returns the output of a watch once it has all keys, or after a long time.
func (b *busyBucket) watched() string {
	ctx, cancel := context.WithTimeout(b.T.Context(), clitest.Patience)
	defer cancel()
	var seen strings.Builder
	keys := map[string]bool{}
	eachLine(ctx, b.Place, []string{"watch", "B"}, func(line string) {
		seen.WriteString(line)
		keys[calmKey.FindString(line)+hotKey.FindString(line)] = true
		if len(keys) == calmKeys+hotKeys {
			cancel()
		}
	})
	return seen.String()
}

// eachLine runs a command until ctx is done, and calls f with each line of its output.
func eachLine(ctx context.Context, p *clitest.Place, args []string, f func(line string)) {
	printed, out := io.Pipe()
	go func() {
		defer out.Close()
		clitest.Run(ctx, slices.Concat(args, p.Flags), &ui.Screen{Out: bufio.NewWriter(out), Err: io.Discard})
	}()
	for lines := bufio.NewScanner(printed); lines.Scan(); {
		f(lines.Text())
	}
}

func (b *busyBucket) copied() string {
	ctx := b.T.Context()
	source, err := b.js.KeyValue(ctx, "B")
	require.NoError(b.T, err)
	target, err := natskv.New(kv.New()).CreateKeyValue(ctx, jetstream.KeyValueConfig{Bucket: "copy"})
	require.NoError(b.T, err)
	_, err = natskv.Copy(ctx, target, source)
	require.NoError(b.T, err)
	keys, err := target.Keys(ctx)
	require.NoError(b.T, err)
	return strings.Join(keys, " ")
}

func (b *busyBucket) checkListings(rounds int) {
	listings := b.listings()
	for _, name := range slices.Sorted(maps.Keys(listings)) {
		for range rounds {
			listed := listings[name]()
			assert.Equal(b.T, calmKeys, countDistinct(calmKey, listed), "calm keys of %s", name)
			assert.Equal(b.T, hotKeys, countDistinct(hotKey, listed), "overwritten keys of %s", name)
		}
	}
	for range 5 * rounds {
		var history []json.RawMessage
		r := b.Try("history", "B", "calm007", "--json")
		assert.NoError(b.T, json.Unmarshal([]byte(r.Out), &history), r.Err)
		assert.Len(b.T, history, min(b.history, 2), "the history of one key")
	}
}

func (b *busyBucket) checkRemovals() {
	t := b.T
	all := func(value string) map[string]int { return map[string]int{value: calmKeys} }

	b.writeCalmKeys("value")
	b.KV("del", "B", "*", "--prefix", "calm", "-f")
	assert.Equal(t, all("DEL"), b.calmValues(), "del")
	b.KV("compact", "B", "-f")
	assert.Equal(t, calmKeys, b.calmMessages(), "compact leaves the young markers")

	var rows strings.Builder
	for i := range calmKeys {
		fmt.Fprintf(&rows, "calm%03d,loaded\n", i)
	}
	b.KV("load", "B", clitest.TempFile(t, "all.csv", "key,value\n"+rows.String()), "--keep")
	assert.Equal(t, all("loaded"), b.calmValues(), "load of deleted keys")

	b.writeCalmKeys("value")
	b.KV("load", "B", clitest.TempFile(t, "one.csv", "key,value\nother,1\n"), "--delete")
	assert.Equal(t, all("DEL"), b.calmValues(), "load --delete")

	b.writeCalmKeys("value")
	b.KV("purge", "B", "*", "-f")
	assert.Equal(t, all("PURGE"), b.calmValues(), "purge")

	good := b.writeCalmKeys("good")
	directory := &clitest.Place{T: t, Flags: []string{"--dir", filepath.Join(t.TempDir(), "backup")}}
	directory.KV("import", clitest.TempFile(t, "B.jsonl", b.KV("export", "B").Out))
	b.writeCalmKeys("bad")
	b.KV("revert", "B", "--prefix", "calm", "--from", directory.Flags[1], "-f")
	assert.Equal(t, all("good"), b.calmValues(), "revert --from")
	if b.history > 1 {
		b.writeCalmKeys("bad")
		b.KV("revert", "B", "--prefix", "calm", "--at", fmt.Sprint(good), "--partial", "-f")
		assert.Equal(t, all("good"), b.calmValues(), "revert --at")
	}
}

// It is not parallel, because the servers need the processors.
func TestCommandsAreCompleteOnABusyCluster(t *testing.T) {
	testsize.SkipIfShort(t, "elections take seconds")
	for _, history := range []int{1, 5} {
		t.Run(fmt.Sprint("history ", history), func(t *testing.T) {
			b := newBusyBucket(t, clitest.StartCluster(t), history)
			b.writeCalmKeys("second")
			b.checkListings(testsize.Pick(2, 15))
			b.checkRemovals()
		})
	}
}
