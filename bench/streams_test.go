package bench

import (
	"bufio"
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/kvhttp"
)

// An audience is a number of event streams, and how the keys change that they follow. A round is one
// commit with the delivery of all its events.
type audience struct {
	URL       string
	Streams   int
	OwnPrefix bool // otherwise each stream follows all keys
	Burst     int  // how many keys change in a round
}

// eventsPerRound returns how many events all streams together receive in a round.
func (a audience) eventsPerRound() int {
	if a.OwnPrefix {
		return a.Burst
	}
	return a.Burst * a.Streams
}

func streamPrefix(stream int) string { return fmt.Sprintf("u%d.", stream) }

var streamedValue = `{"price":3.5,"note":"` + strings.Repeat("x", 80) + `"}`

// BenchmarkStreams sends changes to event streams, with kvhttp and with a hub. It reports the CPU
// time of the serving process for each delivered event. The clients are another process.
func BenchmarkStreams(b *testing.B) {
	for _, test := range []struct {
		name   string
		rounds int
		audience
	}{
		{"prefix=own/streams=1000/burst=1", 5000, audience{Streams: size(1000), OwnPrefix: true, Burst: 1}},
		{"prefix=own/streams=5000/burst=1", 5000, audience{Streams: size(5000), OwnPrefix: true, Burst: 1}},
		{"prefix=none/streams=200/burst=100", 20, audience{Streams: size(200), Burst: 100}},
	} {
		b.Run(test.name, func(b *testing.B) {
			each(b, []string{"kv", "hub"}, func(b *testing.B, engine string) {
				measureStreams(b, engine, test.audience, max(size(test.rounds), 1))
			})
		})
	}
}

func measureStreams(b *testing.B, engine string, a audience, rounds int) {
	handler, commit := openPublisher(b, engine)
	s := httptest.NewServer(handler)
	b.Cleanup(s.Close)
	a.URL = s.URL
	awaitBrowsers := startBrowsers(b, a)
	awaitBrowsers()
	runtime.GC()
	keys := make([]string, a.Burst)
	began := cpuTime()
	for b.Loop() {
		for round := range rounds {
			for i := range keys {
				keys[i] = fmt.Sprint(streamPrefix((round+i)%a.Streams), "k", i)
			}
			commit(keys)
			awaitBrowsers()
		}
	}
	b.ReportMetric(float64(cpuTime()-began)/float64(b.N*rounds*a.eventsPerRound()), "ns/op")
}

// openPublisher returns the handler of an engine, and a function that changes keys in one commit.
func openPublisher(b *testing.B, engine string) (_ http.Handler, commit func(keys []string)) {
	if engine == "hub" {
		h := &hub{newest: map[string][]byte{}, clients: map[string][]chan []byte{}}
		return h, h.commit
	}
	bucket, err := kv.New().CreateBucket(b.Context(), kv.Config{Bucket: bucketName})
	require.NoError(b, err)
	value := []byte(streamedValue)
	return &kvhttp.Handler{Bucket: bucket}, func(keys []string) {
		ops := make([]kv.Op, len(keys))
		for i, key := range keys {
			ops[i] = kv.PutOp(key, value)
		}
		_, err := bucket.Apply(b.Context(), ops...)
		require.NoError(b, err)
	}
}

// A hub is the handler that one would write by hand. It encodes each change once, and has a channel
// for each client. Unlike kvhttp, it cannot resume a stream, sends no heartbeats, and lets a slow
// client block the writer.
type hub struct {
	mu       sync.Mutex
	revision int
	newest   map[string][]byte        // the event of each key
	clients  map[string][]chan []byte // by prefix, which is empty or the first token
}

func (h *hub) commit(keys []string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, key := range keys {
		h.revision++
		entry := map[string]any{"key": key, "operation": "PUT", "value": streamedValue, "created": time.Now()}
		data, _ := json.Marshal(entry) // all its fields can be encoded
		event := fmt.Appendf(nil, "id: %d\ndata: %s\n\n", h.revision, data)
		h.newest[key] = event
		for _, prefix := range []string{"", key[:strings.IndexByte(key, '.')+1]} {
			for _, client := range h.clients[prefix] {
				client <- event
			}
		}
	}
}

// subscribe returns the current events of a prefix, and the channel of the later ones.
func (h *hub) subscribe(prefix string) (current [][]byte, changes chan []byte) {
	const capacity = 256
	h.mu.Lock()
	defer h.mu.Unlock()
	for key, event := range h.newest {
		if strings.HasPrefix(key, prefix) {
			current = append(current, event)
		}
	}
	changes = make(chan []byte, capacity)
	h.clients[prefix] = append(h.clients[prefix], changes)
	return current, changes
}

func (h *hub) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	current, changes := h.subscribe(r.URL.Query().Get("prefix"))
	w.Header().Set("Content-Type", "text/event-stream")
	_, _ = w.Write(append(slices.Concat(current...), "event: ready\ndata:\n\n"...)) // a failure cancels the request
	for {
		if len(changes) == 0 {
			w.(http.Flusher).Flush()
		}
		select {
		case event := <-changes:
			_, _ = w.Write(event)
		case <-r.Context().Done():
			return
		}
	}
}

// browsersVariable holds the audience that the test binary runs as.
const browsersVariable = "REVKV_BENCH_BROWSERS"

// startBrowsers starts the process of an audience. The first call of the result waits until all
// streams are ready, and each further one for the events of a round.
func startBrowsers(b *testing.B, a audience) (await func()) {
	settings, err := json.Marshal(a)
	require.NoError(b, err)
	self, err := os.Executable()
	require.NoError(b, err)
	cmd := exec.Command(self)
	cmd.Env = append(os.Environ(), browsersVariable+"="+string(settings))
	cmd.Stderr = os.Stderr
	input, err := cmd.StdinPipe()
	require.NoError(b, err)
	output, err := cmd.StdoutPipe()
	require.NoError(b, err)
	require.NoError(b, cmd.Start())
	b.Cleanup(func() {
		_ = input.Close() // Wait reports a failure of the process
		require.NoError(b, cmd.Wait())
	})
	lines := bufio.NewScanner(output)
	return func() { require.True(b, lines.Scan(), "the clients have stopped") }
}

// runBrowsers prints a line when all streams are ready, and one after each round. It reads the
// streams until its input ends.
func runBrowsers(settings string) error {
	var a audience
	if err := json.Unmarshal([]byte(settings), &a); err != nil {
		return err
	}
	var received atomic.Int64
	count := func() {
		if received.Add(1)%int64(a.eventsPerRound()) == 0 {
			fmt.Println("round")
		}
	}
	for i := range a.Streams {
		prefix := ""
		if a.OwnPrefix {
			prefix = streamPrefix(i)
		}
		lines, err := openStream(a.URL + "/?prefix=" + prefix)
		if err != nil {
			return err
		}
		go func() { log.Fatal(readStream(lines, prefix, count)) }()
	}
	fmt.Println("ready")
	_, err := io.Copy(io.Discard, os.Stdin)
	return err
}

// openStream returns the lines of an event stream that follow the initial entries.
func openStream(url string) (*bufio.Scanner, error) {
	request, err := http.NewRequest(http.MethodGet, url, nil)
	if err != nil {
		return nil, err
	}
	request.Header.Set("Accept", "text/event-stream")
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		return nil, err
	}
	lines := bufio.NewScanner(response.Body)
	for lines.Scan() {
		if lines.Text() == "event: ready" {
			return lines, nil
		}
	}
	return nil, fmt.Errorf("%s: status %d, and no event ready", url, response.StatusCode)
}

// readStream calls count for each entry of a stream, until that fails or has a key without the prefix.
func readStream(lines *bufio.Scanner, prefix string, count func()) error {
	key := []byte(`"key":"` + prefix)
	for lines.Scan() {
		if !bytes.HasPrefix(lines.Bytes(), []byte("data: {")) {
			continue
		}
		if !bytes.Contains(lines.Bytes(), key) {
			return fmt.Errorf("the stream of the prefix %q has %s", prefix, lines.Bytes())
		}
		count()
	}
	return errors.Join(io.ErrUnexpectedEOF, lines.Err())
}
