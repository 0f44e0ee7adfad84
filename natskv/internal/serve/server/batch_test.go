package server

import (
	"fmt"
	"runtime"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
)

// A batchClient publishes batches to a bucket that allows them.
type batchClient struct {
	*testing.T
	nc    *nats.Conn
	stage *batchStage
}

func newBatchClient(t *testing.T) *batchClient {
	s := New(kv.New())
	t.Cleanup(s.Close)
	nc, err := nats.Connect("", nats.InProcessServer(s))
	require.NoError(t, err)
	t.Cleanup(nc.Close)
	js, err := jetstream.New(nc)
	require.NoError(t, err)
	_, err = js.CreateStream(t.Context(), jetstream.StreamConfig{
		Name: "KV_B", Subjects: []string{"$KV.B.>"}, MaxMsgsPerSubject: 1, AllowAtomicPublish: true,
	})
	require.NoError(t, err)
	return &batchClient{t, nc, &s.api.batches}
}

var largeBody = make([]byte, 1_000_000)

func batchMsg(id string, sequence int, body []byte) *nats.Msg {
	header := nats.Header{batchIDHeader: {id}, batchSequenceHeader: {strconv.Itoa(sequence)}}
	return &nats.Msg{Subject: fmt.Sprint("$KV.B.k", sequence), Header: header, Data: body}
}

func (c *batchClient) request(m *nats.Msg) string {
	response, err := c.nc.RequestMsgWithContext(c.Context(), m)
	require.NoError(c, err)
	return string(response.Data)
}

func (c *batchClient) commit(id string, sequence int) string {
	m := batchMsg(id, sequence, nil)
	m.Header.Set(batchCommitHeader, commitWithMessage)
	return c.request(m)
}

// fill sends n large messages without reply subjects.
func (c *batchClient) fill(id string, n int) {
	for i := 1; i <= n; i++ {
		require.NoError(c, c.nc.PublishMsg(batchMsg(id, i, largeBody)))
	}
}

func (c *batchClient) requireEmptyStage() {
	synctest.Wait()
	c.stage.mu.Lock()
	defer c.stage.mu.Unlock()
	require.Zero(c, c.stage.memory)
	require.Empty(c, c.stage.open)
}

func heapSize() int {
	var stats runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&stats)
	return int(stats.HeapAlloc)
}

// Small headers count with the memory that they take when parsed, and take less while they wait.
func TestBatchMemory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newBatchClient(t)
		before, sent := heapSize(), 0
		response := ""
		for sequence := 1; response == ""; sequence++ {
			if sequence == 50 {
				require.Less(t, heapSize()-before, 2*sent)
			}
			m := batchMsg("b", sequence, nil)
			for i := range 7000 {
				m.Header.Set(strconv.FormatInt(int64(i), 16), "1")
			}
			sent += m.Size()
			response = c.request(m)
		}
		require.Contains(t, response, "limit of 64 MiB")
		require.Less(t, sent, maxBatchMemory/10)
		c.requireEmptyStage()
	})
}

func TestMemoryEstimate(t *testing.T) {
	for _, lines := range []int{3, 100, 1000, 7200} {
		wire := wireMessage{key: "k", header: []byte("NATS/1.0\r\n")}
		for i := range lines {
			wire.header = fmt.Appendf(wire.header, "%x:1\r\n", i)
		}
		wire.header = append(wire.header, "\r\n"...)
		parsed := make([]any, 100_000/lines)
		before := heapSize()
		for i := range parsed {
			parsed[i] = wire.parse()
		}
		require.LessOrEqual(t, (heapSize()-before)/len(parsed), wire.memory(), "%d lines", lines)
		runtime.KeepAlive(parsed)
	}
}

// Clients usually ask for a response only at the commit. It names the limit, and the ID is free.
func TestBatchOverLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newBatchClient(t)
		c.fill("b", 70)
		response := c.commit("b", 71)
		require.Contains(t, response, `"code":400`)
		require.Contains(t, response, "limit of 64 MiB")
		c.requireEmptyStage()
		require.Contains(t, c.commit("b", 1), `"seq":1,`)
	})
}

// A batch that would fit alone is told to retry, and the other batch is unaffected.
func TestConcurrentBatchesOverLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newBatchClient(t)
		c.fill("first", 40)
		c.fill("second", 40)
		require.Contains(t, c.commit("second", 41), "too many inflight")
		require.Contains(t, c.commit("first", 41), `"count":41`)
		c.requireEmptyStage()

		c.fill("abandoned", 3)
		time.Sleep(batchIdleTimeout + time.Second)
		c.requireEmptyStage()
	})
}
