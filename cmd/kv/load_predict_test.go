package main

import (
	"context"
	"errors"
	"iter"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/cmd/kv/internal/backend"
)

// fillHistories creates bucket B with full histories of values of 20 bytes and more, and no limit.
func (p *place) fillHistories(keys, history int, settings ...string) {
	p.kv(append([]string{"add", "B", "--history", strconv.Itoa(history)}, settings...)...)
	p.kv("load", "B", tableFile(p.t, paddedRows("k", keys, 10))) // on a server, first revisions have a header
	for i := range history {
		p.kv("load", "B", tableFile(p.t, paddedRows("k", keys, 20+i)))
	}
}

// apiRequests returns how many requests to the JetStream API a command sends.
func (p *place) apiRequests(args ...string) int {
	requests, err := p.conn.SubscribeSync("$JS.API.>")
	require.NoError(p.t, err)
	require.NoError(p.t, p.conn.Flush())
	p.kv(args...)
	require.NoError(p.t, p.conn.Flush())
	n, _, err := requests.Pending()
	require.NoError(p.t, err)
	require.NoError(p.t, requests.Unsubscribe())
	return n
}

func TestSizeLimitAddsNoRequestToADryRunThatFits(t *testing.T) {
	t.Parallel()
	p := newServer(t)
	p.fillHistories(200, 2)
	for name, rows := range map[string]string{
		"values":    paddedRows("k", 200, 20),
		"deletions": paddedRows("k", 170, 21),
	} {
		dryRun := []string{"load", "B", tableFile(t, rows), "--delete", "--dry-run"}
		p.kv("edit", "B", "--max-bucket-size", "-1")
		unlimited := p.apiRequests(dryRun...)
		p.kv("edit", "B", "--max-bucket-size", strconv.Itoa(p.bytesOf("B")+1000))
		require.Equal(t, unlimited, p.apiRequests(dryRun...), name)
		require.Equal(t, "Nothing was written\n", p.kv(dryRun...).err, name)
	}
}

func TestDryRunIsExactForALargeBucketWithAShortHistory(t *testing.T) {
	t.Parallel()
	const keys = 3000
	for history, p := range map[int]*place{5: newDirectory(t), 2: newServer(t)} {
		p.fillHistories(keys, history)
		p.kv("edit", "B", "--max-bucket-size", strconv.Itoa(p.bytesOf("B")+1000))
		fits := p.kv("load", "B", tableFile(t, paddedRows("k", keys, 20)), "--delete", "--dry-run")
		require.Equal(t, "Nothing was written\n", fits.err)
		overflows := p.try("load", "B", tableFile(t, paddedRows("k", keys, 30)), "--delete", "--dry-run")
		require.Equal(t, 1, overflows.status)
		require.Regexp(t, neededBytes, overflows.err)
	}
}

// Near the limit, the keys to delete come from another listing.
func TestDryRunShowsTheSameDifferencesNearTheLimit(t *testing.T) {
	t.Parallel()
	directory := newDirectory(t)
	for p, settings := range map[*place]string{directory: "", newServer(t): "--transactions"} {
		p.fillHistories(8, 3, strings.Fields(settings)...)
		p.kv("put", "B", "k.0003", "expires", "--ttl", "1s")
		p.kv("del", "B", "k.0004", "--force")
		p.kv("purge", "B", "k.0005", "--force")
		p.kv("del", "B", "k.0006", "--force")
		p.kv("put", "B", "k.0006", "returns")
		p.kv("put", "B", "another", "prefix")
		foreign := `{"bucket":"B","key":"k.user:1","revision":1,"created":"2020-01-01T00:00:00Z","operation":"PUT","value":"x"}`
		p.kv("load", "B", tempFile(t, "foreign.jsonl", foreign+"\n"))
		require.Eventually(t, func() bool { return p.try("get", "B", "k.0003").status != 0 }, time.Minute, 100*time.Millisecond)

		rows := tableFile(t, "0000,"+strings.Repeat("x", 5000)+"\n")
		dryRun := []string{"load", "B", rows, "--prefix", "k.", "--delete", "--dry-run"}
		want := p.kv(dryRun...).out
		require.Equal(t, 5, strings.Count(want, "deleted"), want)
		p.kv("edit", "B", "--max-bucket-size", "4000")
		got := p.try(dryRun...)
		require.Equal(t, want, got.out)
		require.Regexp(t, neededBytes, got.err)
	}
}

func TestDryRunListsALongHistoryOnlyIfTheLoadIsLikelyToFail(t *testing.T) {
	t.Parallel()
	p := newServer(t)
	p.fillHistories(100, 10)
	fits := []string{"load", "B", tableFile(t, paddedRows("k", 100, 20)), "--delete", "--dry-run"}
	unlimited := p.apiRequests(fits...)
	p.kv("edit", "B", "--max-bucket-size", strconv.Itoa(p.bytesOf("B")+1000))
	require.Equal(t, unlimited, p.apiRequests(fits...))
	overflows := p.try("load", "B", tableFile(t, paddedRows("k", 100, 100)), "--delete", "--dry-run")
	require.Equal(t, 1, overflows.status)
	require.Regexp(t, neededBytes, overflows.err)

	p.kv("edit", "B", "--history", "20") // so that no write trims
	require.Equal(t, 1, p.try(fits...).status)
}

func TestDryRunAvoidsListingsThatCostMoreThanItsLoad(t *testing.T) {
	t.Parallel()
	const mb = 1 << 20
	for name, c := range map[string]struct {
		space
		want bool
	}{
		"a short history":          {space{isRemote: true, keys: 10, revisions: 400, size: mb / 10}, true},
		"large older values":       {space{isRemote: true, keys: 10, revisions: 400, size: 200 * mb}, false},
		"large values, no history": {space{isRemote: true, keys: 400, revisions: 400, size: 200 * mb}, true},
		"a mass deletion":          {space{keys: 1e6, revisions: 1e6, size: 30 * mb}, false},
	} {
		l := &loader{}
		l.recordRehearsed(sizedBatch{writes: []sizedWrite{{added: 50}}})
		c.limit = c.size
		c.depth = 64
		require.Equal(t, c.want, l.measuresWithMissingKeys(&c.space), name)
	}
}

func TestDryRunKnowsThatOtherKeysExpire(t *testing.T) {
	t.Parallel()
	for _, p := range []*place{newDirectory(t), newServer(t)} {
		p.kv("add", "B", "--max-bucket-size", "1500", "--marker-ttl", "1h")
		p.kv("put", "B", "session", strings.Repeat("x", 1000), "--ttl", "1h")
		dry := p.kv("load", "B", tableFile(t, paddedRows("k", 1, 1000)), "--prefix", "p.", "--delete", "--dry-run")
		require.Contains(t, dry.err, "the file does not fit, unless keys or markers expire")
	}
}

func TestLimitOfAMirrorDoesNotRejectALoad(t *testing.T) {
	t.Parallel()
	p := newServer(t)
	p.kv("add", "B")
	js, err := jetstream.New(p.conn)
	require.NoError(t, err)
	_, err = js.CreateKeyValue(t.Context(), jetstream.KeyValueConfig{Bucket: "M", MaxBytes: 500, Mirror: &jetstream.StreamSource{Name: "B"}})
	require.NoError(t, err)
	rows := tableFile(t, paddedRows("k", 1, 1000))
	p.kv("load", "M", rows, "--delete", "--dry-run")
	p.kv("load", "M", rows, "--delete")
	require.Equal(t, "k.0000\n", p.kv("ls", "B").out)
}

// An unlistable is a bucket whose revisions cannot be listed.
type unlistable struct{ backend.Bucket }

func (unlistable) Footprints(context.Context, string) iter.Seq2[backend.Footprint, error] {
	return func(yield func(backend.Footprint, error) bool) { yield(backend.Footprint{}, errors.New("no listing")) }
}

func TestDryRunDoesNotTakeAFailedListingForRoom(t *testing.T) {
	t.Parallel()
	b, err := backend.Directory(kv.New()).CreateBucket(t.Context(), kv.Config{Bucket: "B", MaxBytes: 10})
	require.NoError(t, err)
	l := &loader{app: newApp(t.Context(), nil, nil)}
	require.NoError(t, l.predict(unlistable{b}, func(backend.Bucket) error {
		l.recordRehearsed(sizedBatch{writes: []sizedWrite{{added: 50}}})
		return nil
	}))
	require.Regexp(t, "up to 50 more bytes.*no listing", l.sizeNote)
}
