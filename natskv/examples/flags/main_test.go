package main

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// A service is the running example.
type service struct {
	*testing.T
	url, dir, backups string
	command           string // the path of kv
	stop              func()
}

func start(t *testing.T) *service {
	base := t.TempDir()
	s := &service{T: t, dir: filepath.Join(base, "data"), backups: filepath.Join(base, "backups"), command: filepath.Join(base, "kv.exe")}
	out, err := exec.Command("go", "build", "-o", s.command, "github.com/revkv/kv/cmd/kv").CombinedOutput()
	require.NoError(t, err, "%s", out)
	s.launch()
	return s
}

// launch runs the service until stop is called, or the test ends.
func (s *service) launch() {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(s, err)
	s.url = "http://" + l.Addr().String()
	ctx, stop := context.WithCancel(context.Background())
	ended := make(chan error, 1)
	go func() {
		defer l.Close()
		ended <- run(ctx, s.dir, s.backups, l)
	}()
	s.stop = sync.OnceFunc(func() {
		http.DefaultClient.CloseIdleConnections()
		stop()
		assert.NoError(s, <-ended)
	})
	s.Cleanup(s.stop)
}

// request returns the body of a response, which must report success.
func (s *service) request(method, path, body string) string {
	r, err := http.NewRequest(method, s.url+path, strings.NewReader(body))
	if !assert.NoError(s, err) {
		return ""
	}
	response, err := http.DefaultClient.Do(r)
	if !assert.NoError(s, err) {
		return ""
	}
	defer response.Body.Close()
	data, err := io.ReadAll(response.Body)
	assert.NoError(s, err)
	assert.Less(s, response.StatusCode, http.StatusMultipleChoices, "%s %s: %s", method, path, data)
	return string(data)
}

// set writes the first n flags of the shop.
func (s *service) set(n int, value string) {
	for i := range n {
		s.request("PUT", fmt.Sprint("/flags/shop.", i), value)
	}
}

// values counts the flags of the shop by their value.
func (s *service) values() map[string]int {
	var entries []struct{ Value string }
	require.NoError(s, json.Unmarshal([]byte(s.request("GET", "/flags/?prefix=shop.", "")), &entries))
	counts := map[string]int{}
	for _, e := range entries {
		counts[e.Value]++
	}
	return counts
}

// backedUp waits until the backups contain all earlier writes, and returns a time at which they did.
func (s *service) backedUp() time.Time {
	written := time.Now()
	var r struct {
		BackedUp time.Time `json:"backed_up"`
	}
	require.Eventually(s, func() bool {
		err := json.Unmarshal([]byte(s.request("GET", "/metrics", "")), &r)
		return assert.NoError(s, err) && r.BackedUp.After(written)
	}, time.Minute, 20*time.Millisecond)
	return time.Now()
}

// revert runs the operator's command.
func (s *service) revert(at time.Time, flags ...string) (string, error) {
	args := []string{"revert", "flags", "shop.>", "--at", at.Format(time.RFC3339Nano), "--force"}
	return s.kv(append(args, flags...)...)
}

func (s *service) kv(args ...string) (string, error) {
	out, err := exec.Command(s.command, append(args, "--dir", s.dir)...).CombinedOutput()
	return string(out), err
}

// traffic reads and writes other flags until stop is called, which returns the number of rounds.
func (s *service) traffic() (stop func() int64) {
	const clients = 2
	ctx, cancel := context.WithCancel(s.Context())
	var running sync.WaitGroup
	var rounds atomic.Int64
	for client := range clients {
		running.Go(func() {
			path := fmt.Sprint("/flags/user.", client)
			for ctx.Err() == nil {
				value := fmt.Sprint(rounds.Add(1))
				s.request("PUT", path, value)
				assert.Equal(s, value, s.request("GET", path, ""))
				s.request("GET", "/flags/shop.0", "")
				s.request("GET", "/ready", "")
			}
		})
	}
	return func() int64 {
		cancel()
		running.Wait()
		return rounds.Load()
	}
}

// A job overwrites 50 of 100 flags. The operator rolls that back while clients keep writing, and
// none of their requests fails.
func TestIncident(t *testing.T) {
	s := start(t)
	s.set(100, "on")
	stop := s.traffic()
	defer func() { assert.Positive(t, stop()) }()
	good := s.backedUp()
	job := func(value string) {
		s.set(50, value)
		for i := range 5 {
			s.request("PUT", fmt.Sprint("/flags/shop.junk", i), value)
		}
	}

	// Within the history.
	job("off")
	require.Equal(t, map[string]int{"on": 50, "off": 55}, s.values())
	out, err := s.revert(good)
	require.NoError(t, err, out)
	require.Contains(t, out, "Changed 55 keys")
	require.Equal(t, map[string]int{"on": 100}, s.values())

	// Beyond the history.
	job("off")
	for range 10 {
		s.set(5, "off")
	}
	out, err = s.revert(good)
	require.Error(t, err, out)
	require.Contains(t, out, "cannot go back")
	require.Equal(t, map[string]int{"on": 50, "off": 55}, s.values())
	out, err = s.revert(good, "--from", s.backups)
	require.NoError(t, err, out)
	require.Contains(t, out, "Changed 55 keys")
	require.Equal(t, map[string]int{"on": 100}, s.values())
}

// An operator saves a number as a string: first while the service runs, and then while it is stopped.
func TestBadValue(t *testing.T) {
	const key, bad = "feature.search", `{"rollout": "75"}`
	s := start(t)
	s.request("PUT", "/flags/"+key, `{"rollout": 100}`)
	out, err := s.kv("put", "flags", key, bad)
	require.Error(t, err)
	require.Contains(t, out, `"feature.search": a feature is like`)

	s.stop()
	out, err = s.kv("put", "flags", key, bad, "--header", "Author: bob")
	require.NoError(t, err, out)
	s.launch()
	require.Equal(t, "true\n", s.request("GET", "/enabled/search/ann", ""))
	require.Equal(t, "false\n", s.request("GET", "/enabled/unknown/ann", ""))
	require.Contains(t, s.request("GET", "/metrics", ""), "flag_error")

	out, err = s.kv("undo", "flags", key)
	require.NoError(t, err, out)
	require.NotContains(t, out, "Note")
	require.NotContains(t, s.request("GET", "/metrics", ""), "flag_error")
	out, err = s.kv("history", "flags")
	require.NoError(t, err, out)
	authors := regexp.MustCompile(`\[Author: (.*)\]`).FindAllStringSubmatch(out, -1)
	require.Len(t, authors, 3, out)
	require.Equal(t, "anonymous", authors[0][1])
	require.Equal(t, "bob", authors[1][1])
	require.NotEqual(t, "anonymous", authors[2][1], "the repair has copied its author")
}

func TestKeysWithSlashesStayApart(t *testing.T) {
	s := start(t)
	s.request("PUT", "/flags/a/b", "one slash")
	s.request("PUT", "/flags/a//b", "two slashes")
	require.Equal(t, "one slash", s.request("GET", "/flags/a/b", ""))
	require.Contains(t, s.request("GET", "/flags", ""), "two slashes")
}
