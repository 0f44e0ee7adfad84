package loading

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
	"github.com/revkv/kv/cmd/kv/internal/cli"
	"github.com/revkv/kv/cmd/kv/internal/clitest"
)

// fillHistories creates bucket B with full histories of values of 20 bytes and more, and no limit.
func fillHistories(p *clitest.Place, keys, history int, settings ...string) {
	p.KV(append([]string{"add", "B", "--history", strconv.Itoa(history)}, settings...)...)
	p.KV("load", "B", tableFile(p.T, paddedRows("k", keys, 10))) // on a server, first revisions have a header
	for i := range history {
		p.KV("load", "B", tableFile(p.T, paddedRows("k", keys, 20+i)))
	}
}

func TestDryRunIsExactForALargeBucketWithAShortHistory(t *testing.T) {
	t.Parallel()
	const keys = 3000
	for history, p := range map[int]*clitest.Place{5: clitest.NewDirectory(t), 2: clitest.NewServer(t)} {
		fillHistories(p, keys, history)
		p.KV("edit", "B", "--max-bucket-size", strconv.Itoa(bytesOf(p, "B")+1000))
		fits := p.KV("load", "B", tableFile(t, paddedRows("k", keys, 20)), "--delete", "--dry-run")
		require.Equal(t, "Nothing was written\n", fits.Err)
		overflows := p.Try("load", "B", tableFile(t, paddedRows("k", keys, 30)), "--delete", "--dry-run")
		require.Equal(t, 1, overflows.Status)
		require.Regexp(t, neededBytes, overflows.Err)
	}
}

func TestDryRunShowsTheSameDifferencesNearTheLimit(t *testing.T) {
	t.Parallel()
	directory := clitest.NewDirectory(t)
	for p, settings := range map[*clitest.Place]string{directory: "", clitest.NewServer(t): "--transactions"} {
		fillHistories(p, 8, 3, strings.Fields(settings)...)
		p.KV("put", "B", "k.0003", "expires", "--ttl", "1s")
		p.KV("del", "B", "k.0004", "--force")
		p.KV("purge", "B", "k.0005", "--force")
		p.KV("del", "B", "k.0006", "--force")
		p.KV("put", "B", "k.0006", "returns")
		p.KV("put", "B", "another", "prefix")
		foreign := `{"bucket":"B","key":"k.user:1","revision":1,"created":"2020-01-01T00:00:00Z","operation":"PUT","value":"x"}`
		p.KV("load", "B", clitest.TempFile(t, "foreign.jsonl", foreign+"\n"))
		require.Eventually(t, func() bool { return p.Try("get", "B", "k.0003").Status != 0 }, time.Minute, 100*time.Millisecond)

		rows := tableFile(t, "0000,"+strings.Repeat("x", 5000)+"\n")
		dryRun := []string{"load", "B", rows, "--prefix", "k.", "--delete", "--dry-run"}
		want := p.KV(dryRun...).Out
		require.Equal(t, 5, strings.Count(want, "deleted"), want)
		p.KV("edit", "B", "--max-bucket-size", "4000")
		got := p.Try(dryRun...)
		require.Equal(t, want, got.Out)
		require.Regexp(t, neededBytes, got.Err)
	}
}

func TestDryRunIsExactForALongHistory(t *testing.T) {
	t.Parallel()
	p := clitest.NewServer(t)
	fillHistories(p, 100, 10)
	fits := []string{"load", "B", tableFile(t, paddedRows("k", 100, 20)), "--delete", "--dry-run"}
	p.KV("edit", "B", "--max-bucket-size", strconv.Itoa(bytesOf(p, "B")+1000))
	p.KV(fits...)
	overflows := p.Try("load", "B", tableFile(t, paddedRows("k", 100, 100)), "--delete", "--dry-run")
	require.Equal(t, 1, overflows.Status)
	require.Regexp(t, neededBytes, overflows.Err)

	p.KV("edit", "B", "--history", "20") // so that no write trims
	require.Equal(t, 1, p.Try(fits...).Status)
}

func TestDryRunKnowsThatOtherKeysExpire(t *testing.T) {
	t.Parallel()
	for _, p := range []*clitest.Place{clitest.NewDirectory(t), clitest.NewServer(t)} {
		p.KV("add", "B", "--max-bucket-size", "1500", "--marker-ttl", "1h")
		p.KV("put", "B", "session", strings.Repeat("x", 1000), "--ttl", "1h")
		dry := p.KV("load", "B", tableFile(t, paddedRows("k", 1, 1000)), "--prefix", "p.", "--delete", "--dry-run")
		require.Contains(t, dry.Err, "the file does not fit, unless keys or markers expire")
	}
}

func TestLimitOfAMirrorDoesNotRejectALoad(t *testing.T) {
	t.Parallel()
	p := clitest.NewServer(t)
	p.KV("add", "B")
	js, err := jetstream.New(p.Conn)
	require.NoError(t, err)
	_, err = js.CreateKeyValue(t.Context(), jetstream.KeyValueConfig{Bucket: "M", MaxBytes: 500, Mirror: &jetstream.StreamSource{Name: "B"}})
	require.NoError(t, err)
	rows := tableFile(t, paddedRows("k", 1, 1000))
	p.KV("load", "M", rows, "--delete", "--dry-run")
	p.KV("load", "M", rows, "--delete")
	require.Equal(t, "k.0000\n", p.KV("ls", "B").Out)
}

// An unlistable is a bucket whose revisions cannot be listed.
type unlistable struct{ backend.Bucket }

func (unlistable) Footprints(context.Context) iter.Seq2[backend.Footprint, error] {
	return func(yield func(backend.Footprint, error) bool) { yield(backend.Footprint{}, errors.New("no listing")) }
}

func TestDryRunDoesNotTakeAFailedListingForRoom(t *testing.T) {
	t.Parallel()
	b, err := backend.Directory(kv.New()).CreateBucket(t.Context(), kv.Config{Bucket: "B", MaxBytes: 10})
	require.NoError(t, err)
	l := &loader{env: cli.NewEnv(t.Context(), nil, nil), dryRun: true, deleteOthers: true, bytes: 50}
	require.NoError(t, l.applyWithinLimit(unlistable{b}, func(backend.Bucket) error {
		l.recordRehearsed(sizedBatch{writes: []sizedWrite{{added: 50}}})
		return nil
	}))
	require.Regexp(t, "may not fit.*no listing", l.sizeNote)
}
