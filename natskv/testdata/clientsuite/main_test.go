package test

import (
	"testing"
	"testing/synctest"
	"time"

	tester "github.com/synadia-io/orbit.go/ntf-client"
)

// TestMain disables the search for the service that starts nats-servers.
func TestMain(m *testing.M) {
	testerProbe.once.Do(func() {})
	m.Run()
}

// inBubble calls a function that starts a server and runs a test, in a bubble.
func inBubble[F any](with func(*testing.T, F, ...tester.CreateOption), t *testing.T, test F, opts ...tester.CreateOption) {
	synctest.Test(t, func(t *testing.T) {
		t.Cleanup(func() { time.Sleep(time.Minute) }) // sleeping goroutines end
		with(t, test, opts...)
	})
}

// subtest is t.Run, except in a bubble, which allows no subtests.
func subtest(t *testing.T, name string, test func(*testing.T)) {
	if now := time.Now(); now == now.Round(0) { // the clock of a bubble has no monotonic reading
		test(t)
		return
	}
	t.Run(name, test)
}
