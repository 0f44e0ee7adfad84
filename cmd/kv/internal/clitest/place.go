package clitest

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/cmd/kv/internal/ui"
)

// A Place is a directory or a real server.
type Place struct {
	T     *testing.T
	Flags []string
	Dir   string     // "" for a server
	Conn  *nats.Conn // nil for a directory
}

// NewDirectory returns a place whose directory does not exist yet.
func NewDirectory(t *testing.T) *Place {
	dir := filepath.Join(t.TempDir(), "buckets")
	return &Place{T: t, Flags: []string{"--dir", dir}, Dir: dir}
}

// NewServer returns a place on a new NATS server.
func NewServer(t *testing.T) *Place {
	url := StartNATS(t, "").ClientURL()
	conn, err := nats.Connect(url, nats.Timeout(time.Minute))
	require.NoError(t, err)
	t.Cleanup(conn.Close)
	return &Place{T: t, Flags: []string{"--server", url, "--timeout", "1m"}, Conn: conn}
}

// NewOwnServer returns a place that is served by "kv serve".
func NewOwnServer(t *testing.T) *Place {
	url, _ := Serve(t, t.TempDir())
	return &Place{T: t, Flags: []string{"--server", url, "--timeout", "1m"}}
}

// InBothPlaces runs a test on the bucket of WithEntries, in a directory and on a real server.
func InBothPlaces(t *testing.T, test func(t *testing.T, p *Place)) {
	t.Run("directory", func(t *testing.T) { test(t, WithEntries(t)) })
	t.Run("server", func(t *testing.T) {
		server := NewServer(t)
		Routes["export and import"](WithEntries(t), server, "B")
		test(t, server)
	})
}

// OnBothBackends runs a test with a directory and with a server.
func OnBothBackends(t *testing.T, test func(t *testing.T, kv func(line string) Result)) {
	t.Run("directory", func(t *testing.T) {
		dir := filepath.Join(t.TempDir(), "buckets")
		test(t, func(line string) Result { return RunIn(t, dir, "", Words(line)...) })
	})
	t.Run("server", func(t *testing.T) {
		url, _ := Serve(t, filepath.Join(t.TempDir(), "served"))
		test(t, func(line string) Result { return RunOn(t, url, "", Words(line)...) })
	})
}

// bucketCount gives each bucket of a test another name.
var bucketCount atomic.Int64

// NewBucketName returns a name that no other test has.
func NewBucketName() string { return fmt.Sprint("B", bucketCount.Add(1)) }

// In returns the place for a subtest.
func (p *Place) In(t *testing.T) *Place {
	copied := *p
	copied.T = t
	return &copied
}

// Try runs a command in the place.
func (p *Place) Try(args ...string) Result {
	return RunWith(p.T, slices.Concat(args, p.Flags), "")
}

// KV runs a command that must succeed.
func (p *Place) KV(args ...string) Result {
	p.T.Helper()
	r := p.Try(args...)
	require.Zero(p.T, r.Status, "%q: %s", args, r.Err)
	return r
}

// Pipe runs a command with standard input.
func (p *Place) Pipe(in io.Reader, line string) Result {
	var out, err bytes.Buffer
	screen := &ui.Screen{In: in, Out: bufio.NewWriter(&out), Err: &err}
	status := Run(p.T.Context(), slices.Concat(strings.Fields(line), p.Flags), screen)
	return Result{Status: status, Out: out.String(), Err: err.String()}
}

// Step runs a command or a request of the page, with the input after " < ", and returns the
// messages. After "!" it must fail. The step "expire" waits until the last write is gone.
func (p *Place) Step(step string) string {
	step, fails := strings.CutPrefix(step, "!")
	line, input, _ := strings.Cut(step, " < ")
	switch word, target, _ := strings.Cut(line, " "); word {
	case "expire":
		p.AwaitExpiry()
		return ""
	case "lock": // it needs a process of its own
		said, err := exec.Command("kv", slices.Insert(strings.Fields(line), 1, p.Flags...)...).CombinedOutput()
		require.NoError(p.T, err, "%s", said)
		return ""
	case http.MethodGet, http.MethodPost:
		status, said := p.RequestPage(word, target, input)
		require.Equal(p.T, fails, status != http.StatusOK, "%s: %s", line, said)
		return said
	}
	r := p.Pipe(strings.NewReader(input), line)
	require.Equal(p.T, fails, r.Status != 0, "%s: %s", line, r.Err)
	return r.Err
}

// AwaitExpiry waits until the last write to bucket B, which is of key a, has been removed.
func (p *Place) AwaitExpiry() {
	ctx := p.T.Context()
	require.EventuallyWithT(p.T, func(c *assert.CollectT) {
		if p.Conn == nil {
			require.NotZero(c, p.Try("get", "B", "a").Status)
			return
		}
		stream, err := p.JetStream().Stream(ctx, "KV_B")
		require.NoError(c, err)
		_, err = stream.GetMsg(ctx, stream.CachedInfo().State.LastSeq)
		require.ErrorIs(c, err, jetstream.ErrMsgNotFound)
	}, Patience, 20*time.Millisecond)
}

// RequestPage starts "kv ui" for one request about bucket B, and returns the first line of the
// response that has JSON. The body of a rollback is the plan of its preview.
func (p *Place) RequestPage(method, target, body string) (status int, line string) {
	if method == http.MethodPost && strings.HasPrefix(target, "back?") {
		var preview struct{ Plan json.RawMessage }
		_, line := p.RequestPage(http.MethodGet, target+"&plan", "")
		require.NoError(p.T, json.Unmarshal([]byte(line), &preview))
		body = string(preview.Plan)
	}
	ctx, cancel := context.WithCancel(p.T.Context())
	printed, out := io.Pipe()
	go func() {
		defer out.Close()
		Run(ctx, append([]string{"ui"}, p.Flags...), &ui.Screen{Out: bufio.NewWriter(out), Err: io.Discard})
	}()
	defer func() {
		cancel()
		_, _ = io.Copy(io.Discard, printed) // until the command has returned
	}()
	address, err := bufio.NewReader(printed).ReadString('\n')
	require.NoError(p.T, err)
	request, err := http.NewRequestWithContext(ctx, method, strings.TrimSpace(address)+target+"&bucket=B", strings.NewReader(body))
	require.NoError(p.T, err)
	response, err := http.DefaultClient.Do(request)
	require.NoError(p.T, err)
	defer response.Body.Close()
	lines := bufio.NewScanner(response.Body)
	lines.Buffer(nil, 1<<20)
	for !strings.Contains(line, "{") && lines.Scan() {
		line = lines.Text()
	}
	return response.StatusCode, line
}
