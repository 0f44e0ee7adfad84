package bench

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"sync"
	"time"
)

// This file has a minimal network service for an engine, and its client. A request is an operation
// and a key, and for a put a value. Each response is a value.
const (
	getOperation  = 'G'
	putOperation  = 'P'
	quitOperation = 'Q' // has no response, and closes the connection

	keySize     = 27
	requestSize = 1 + keySize // without the value
)

// answer serves the requests of a connection, one after the other.
func answer(e engine, conn net.Conn) error {
	defer conn.Close()
	in := bufio.NewReader(conn)
	var request [requestSize]byte
	for {
		if _, err := io.ReadFull(in, request[:]); err != nil || request[0] == quitOperation {
			return err
		}
		value, err := perform(e, request[0], string(request[1:]), in)
		if err != nil {
			return err
		}
		if _, err := conn.Write(value); err != nil {
			return err
		}
	}
}

func perform(e engine, operation byte, key string, in io.Reader) ([]byte, error) {
	if operation == getOperation {
		return e.get(key)
	}
	value := make([]byte, valueSize) // the engine may keep it
	if _, err := io.ReadFull(in, value); err != nil {
		return nil, err
	}
	return value, e.put(key, value)
}

// control is an engine that does nothing. It shows what the network, the client and the machine add.
type control struct{}

func (control) put(string, []byte) error   { return nil }
func (control) get(string) ([]byte, error) { return make([]byte, valueSize), nil }
func (control) close() error               { return nil }

// sendAtRate sends requests at a fixed rate per second, on each connection in turn, whether or not
// earlier ones were answered. The function next appends a request to a buffer, or returns nil at the
// end. It returns the latencies in the order of the requests. Each counts from when its request was
// due, so a service that stalls or falls behind is charged for its backlog.
func sendAtRate(conns []net.Conn, rate int, next func(i int, buffer []byte) []byte) ([]time.Duration, error) {
	start := time.Now()
	due := func(i int) time.Duration { return time.Duration(i) * time.Second / time.Duration(rate) }
	answered := make([][]time.Duration, len(conns)) // since start
	errs := make([]error, len(conns))
	var readers sync.WaitGroup
	for i, conn := range conns {
		readers.Go(func() { answered[i], errs[i] = timeResponses(conn, start) })
	}
	sent := 0
	var sendErr error
	for request := next(0, nil); request != nil && sendErr == nil; request = next(sent, request[:0]) {
		time.Sleep(due(sent) - time.Since(start))
		_, sendErr = conns[sent%len(conns)].Write(request)
		sent++
	}
	for _, conn := range conns {
		_, _ = conn.Write(slices.Repeat([]byte{quitOperation}, requestSize)) // after an error, its reader fails too
	}
	readers.Wait()
	if err := errors.Join(append(errs, sendErr)...); err != nil {
		return nil, err
	}
	latencies := make([]time.Duration, sent)
	for i := range latencies {
		times, n := answered[i%len(conns)], i/len(conns)
		if n >= len(times) {
			return nil, fmt.Errorf("request %d has no response", i)
		}
		latencies[i] = times[n] - due(i)
	}
	return latencies, nil
}

// timeResponses returns when each response of a connection has arrived, until the service closes it.
func timeResponses(conn net.Conn, start time.Time) (times []time.Duration, _ error) {
	var response [valueSize]byte
	for {
		_, err := io.ReadFull(conn, response[:])
		if err == io.EOF {
			return times, nil
		}
		if err != nil {
			return nil, err
		}
		times = append(times, time.Since(start))
	}
}

// exceededByOneIn returns the latency that one in n requests exceeds: p99 for 100.
func exceededByOneIn(n int, sorted []time.Duration) time.Duration {
	return sorted[len(sorted)-1-len(sorted)/n]
}
