package bench

import (
	"bufio"
	"encoding/json"
	"fmt"
	"io"
	"log"
	"net"
	"os"
	"os/exec"
	"runtime"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// serviceVariable holds the serviceSettings with which the test binary runs as a service.
const serviceVariable = "REVKV_BENCH_SERVICE"

type serviceSettings struct {
	Engine string
	Dir    string
	Sync   syncPolicy
	Short  bool
}

// open opens the engine of the service, which can be the control.
func (s serviceSettings) open(o options) (engine, error) {
	if s.Engine == controlEngine {
		return control{}, nil
	}
	return engines[s.Engine](o)
}

func TestMain(m *testing.M) {
	var err error
	switch {
	case os.Getenv(serviceVariable) != "":
		err = runService(os.Getenv(serviceVariable))
	case os.Getenv(browsersVariable) != "":
		err = runBrowsers(os.Getenv(browsersVariable))
	default:
		m.Run()
	}
	if err != nil {
		log.Fatal(err)
	}
}

// runService prints its address, and another line when the measurement has lasted long enough. It
// serves until its input ends. Its heap holds only the engine and the connections.
func runService(settings string) error {
	var s serviceSettings
	if err := json.Unmarshal([]byte(settings), &s); err != nil {
		return err
	}
	e, err := s.open(options{dir: s.Dir, sync: s.Sync, writers: serviceConnections})
	if err != nil {
		return err
	}
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return err
	}
	go acceptClients(e, l)
	began := time.Now()
	runtime.GC()
	collection := time.Since(began)
	fmt.Println(l.Addr())
	go func() {
		if !s.Short {
			awaitSpan(serviceSpan, collection)
		}
		fmt.Println("enough")
	}()
	_, _ = io.Copy(io.Discard, os.Stdin) // an error ends the service too
	return e.close()
}

func acceptClients(e engine, l net.Listener) {
	for {
		conn, err := l.Accept()
		if err != nil {
			log.Fatal(err)
		}
		go func() {
			if err := answer(e, conn); err != nil {
				log.Fatal(err)
			}
		}()
	}
}

// awaitSpan returns after whole cycles of the garbage collector, given the duration of the
// collection that has just ended.
func awaitSpan(s span, collection time.Duration) {
	began, first := time.Now(), memStats()
	p := progress{collection: collection, cycle: headroom(first)}
	for last, step := first, s.least; step > 0; step = s.nextStep(p) {
		time.Sleep(step)
		p.elapsed = time.Since(began)
		last = p.update(first, last)
	}
}

// A serviceProcess is a running service.
type serviceProcess struct {
	address   string
	hasEnough atomic.Bool // the measurement can end
	stop      func() error
}

func startService(tb testing.TB, s serviceSettings) *serviceProcess {
	settings, err := json.Marshal(s)
	require.NoError(tb, err)
	self, err := os.Executable()
	require.NoError(tb, err)
	cmd := exec.CommandContext(tb.Context(), self)
	cmd.Env = append(os.Environ(), serviceVariable+"="+string(settings))
	cmd.Stderr = os.Stderr
	input, err := cmd.StdinPipe()
	require.NoError(tb, err)
	output, err := cmd.StdoutPipe()
	require.NoError(tb, err)
	require.NoError(tb, cmd.Start())
	lines := bufio.NewScanner(output)
	require.True(tb, lines.Scan(), "the service has not started")
	p := &serviceProcess{address: lines.Text()}
	p.stop = func() error {
		_ = input.Close() // Wait reports a failure of the service
		return cmd.Wait()
	}
	go func() {
		lines.Scan() // or the service has failed
		p.hasEnough.Store(true)
	}()
	return p
}
