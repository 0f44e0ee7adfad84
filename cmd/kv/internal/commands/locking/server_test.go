//go:build unix

package locking

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/cmd/kv/internal/cli"
	"github.com/revkv/kv/cmd/kv/internal/clitest"
	"github.com/revkv/kv/internal/testkit/proxy"
	"github.com/revkv/kv/natskv/lease"
)

// untilGo is a script that runs until the test creates the file "go".
const untilGo = `echo $$ > shell; until [ -e go ]; do sleep 0.05; done`

func (l lockTest) write(name, content string, mode os.FileMode) {
	require.NoError(l, os.WriteFile(filepath.Join(l.work, name), []byte(content), mode))
}

// A serverTest is a lockTest whose commands reach a real server through a link that can fail.
type serverTest struct {
	lockTest
	link   *proxy.Switch
	js     jetstream.JetStream
	bucket jetstream.KeyValue
}

func newServerTest(t *testing.T, markerTTL time.Duration) serverTest {
	s := serverTest{lockTest: newLockTest(t)}
	server := clitest.StartNATS(t, "")
	s.link = clitest.LinkTo(t, server)
	nc, err := nats.Connect(server.ClientURL(), nats.Timeout(time.Minute))
	require.NoError(t, err)
	t.Cleanup(nc.Close)
	s.js, err = jetstream.New(nc, jetstream.WithDefaultTimeout(time.Minute))
	require.NoError(t, err)
	s.bucket, err = s.js.CreateKeyValue(t.Context(), jetstream.KeyValueConfig{Bucket: "B", LimitMarkerTTL: markerTTL})
	require.NoError(t, err)
	return s
}

// awaitText waits until standard error contains a text.
func (l lockTest) awaitText(text string) {
	l.Helper()
	l.eventually("kv says "+text, func() bool { return strings.Contains(l.file("stderr"), text) })
}

func TestLockAndLeaseShareAKey(t *testing.T) {
	for name, markerTTL := range map[string]time.Duration{"keys expire": time.Second, "keys have no TTL": 0} {
		t.Run(name, func(t *testing.T) {
			s := newServerTest(t, markerTTL)
			service, err := lease.Acquire(t.Context(), s.bucket, "job", lease.Options{Holder: "service", TTL: time.Hour})
			require.NoError(t, err)
			script := s.start("echo $"+envFencingToken+" > token; "+untilGo, "--server", s.link.Address(), "--ttl", "1h")
			s.awaitText("waiting for lock job, which is held by service")
			require.NoError(t, service.Release(t.Context()))
			require.Greater(t, uint64(s.pid("token")), service.Token())

			holder, err := lease.Holder(t.Context(), s.bucket, "job")
			require.NoError(t, err)
			require.Equal(t, holderName(script.Process.Pid), holder)
			_, err = lease.TryAcquire(t.Context(), s.bucket, "job", lease.Options{})
			require.ErrorIs(t, err, lease.ErrHeld)
			s.write("go", "", 0o666)
			require.Zero(t, waitStatus(t, script), s.file("stderr"))
			_, err = s.bucket.Get(t.Context(), "job")
			require.ErrorIs(t, err, jetstream.ErrKeyNotFound)
		})
	}
}

func TestLeaseTakesOverFromCrashedLock(t *testing.T) {
	for name, markerTTL := range map[string]time.Duration{"keys expire": time.Second, "keys have no TTL": 0} {
		t.Run(name, func(t *testing.T) {
			s := newServerTest(t, markerTTL)
			script := s.start("echo $PPID > supervisor; exec sleep 600", "--server", s.link.Address(), "--ttl", "10s")
			require.NoError(t, syscall.Kill(s.pid("supervisor"), syscall.SIGKILL))
			waitStatus(t, script)
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			require.NoError(t, lease.Lead(ctx, s.bucket, "job", lease.Options{}, func(context.Context, uint64) error { return nil }))
		})
	}
}

// The first release of "kv lock" waits until the key has no value, and scripts read the value.
func TestLockWritesTheValueOfTheFirstRelease(t *testing.T) {
	s := newServerTest(t, time.Second)
	script := s.start(untilGo, "--server", s.link.Address(), "--ttl", "1h")
	s.pid("shell")
	stream, err := s.js.Stream(t.Context(), "KV_B")
	require.NoError(t, err)
	msg, err := stream.GetLastMsgForSubject(t.Context(), "$KV.B.job")
	require.NoError(t, err)
	require.Regexp(t, `^\S+ \d+$`, string(msg.Data))
	require.Equal(t, "1h0m0s", msg.Header.Get(jetstream.MsgTTLHeader))
	s.write("go", "", 0o666)
	require.Zero(t, waitStatus(t, script))

	s.eventually("no marker remains", func() bool {
		status, err := s.bucket.Status(t.Context())
		return err == nil && status.Values() == 0
	})
}

// A server counts headers as a part of the value.
func TestLockFitsASmallValueLimit(t *testing.T) {
	s := newServerTest(t, time.Second)
	const conditionAndTTL = 90 // the size of these headers
	limit := int32(len(holderName(os.Getpid())) + conditionAndTTL)
	_, err := s.js.UpdateKeyValue(t.Context(), jetstream.KeyValueConfig{Bucket: "B", LimitMarkerTTL: time.Second, MaxValueSize: limit})
	require.NoError(t, err)
	require.Zero(t, waitStatus(t, s.start("true", "--server", s.link.Address())), s.file("stderr"))
	_, err = s.bucket.Get(t.Context(), "job")
	require.ErrorIs(t, err, jetstream.ErrKeyNotFound)
}

// The server receives nothing more on the old connection, which stays open.
func TestLockSurvivesASilentConnection(t *testing.T) {
	s := newServerTest(t, time.Second)
	script := s.start(untilGo, "--server", s.link.Address(), "--ttl", "1h")
	s.pid("shell")
	s.link.Mute()
	s.write("go", "", 0o666)
	require.Zero(t, waitStatus(t, script))
	require.Empty(t, s.file("stderr"))
	_, err := s.bucket.Get(t.Context(), "job")
	require.ErrorIs(t, err, jetstream.ErrKeyNotFound)
}

func TestFailedReleaseKeepsTheStatus(t *testing.T) {
	s := newServerTest(t, time.Second)
	script := s.start(untilGo, "--server", s.link.Address(), "--ttl", "1h", "--wait", "0s")
	s.pid("shell")
	s.link.Cut()
	s.write("go", "", 0o666)
	require.Zero(t, waitStatus(t, script))
	require.Contains(t, s.file("stderr"), "Note: the lock could not be released")
}

func TestLockWaitsThroughAnOutage(t *testing.T) {
	s := newServerTest(t, time.Second)
	_, err := s.bucket.PutString(t.Context(), "job", "other")
	require.NoError(t, err)
	script := s.start("true", "--server", s.link.Address())
	s.awaitText("held by other")
	server := s.link.Target()
	s.link.Cut()
	s.awaitText("a request has failed")
	require.NoError(t, s.bucket.Delete(t.Context(), "job"))
	s.link.Forward(server)
	require.Zero(t, waitStatus(t, script), s.file("stderr"))
}

func TestLockInDeletedBucket(t *testing.T) {
	s := newServerTest(t, time.Second)
	holder := s.start(untilGo, "--server", s.link.Address(), "--ttl", "1h")
	s.pid("shell")
	waiter := s.start("true", "--server", s.link.Address())
	s.awaitText("waiting for lock")
	require.NoError(t, s.js.DeleteKeyValue(t.Context(), "B"))
	require.Equal(t, cli.StatusNotFound, waitStatus(t, waiter), s.file("stderr"))
	s.write("go", "", 0o666)
	require.Equal(t, cli.StatusNotFound, waitStatus(t, holder), s.file("stderr"))
}

func TestLockWithCredentials(t *testing.T) {
	l := newLockTest(t)
	server := clitest.StartNATS(t, `authorization { users: [
		{user: ann, password: secret},
		{user: bob, password: secret, permissions: {publish: {deny: "$KV.>"}}},
	] }`)
	run := func(user string, args ...string) (string, error) {
		flags := []string{"--server", server.ClientURL(), "--user", user, "--password", "secret"}
		out, err := l.command("kv", append(flags, args...)...).CombinedOutput()
		return string(out), err
	}
	out, err := run("ann", "add", "B")
	require.NoError(t, err, out)
	out, err = run("ann", "lock", "B", "job", "--", "true")
	require.NoError(t, err, out)
	out, err = run("bob", "lock", "B", "job", "--", "true")
	require.Error(t, err)
	require.Contains(t, out, "Permissions Violation")
}
