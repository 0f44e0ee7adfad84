package main

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"sync"
	"testing"
	"time"

	"github.com/chromedp/chromedp"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/kvhttp"
)

// nginxConfig has a plain proxy_pass. It uses Unix sockets, because another process could take a
// port during a restart.
const nginxConfig = `daemon off; master_process off; pid nginx.pid; error_log stderr crit;
events {}
http {
	access_log off;
	client_body_temp_path tmp; proxy_temp_path tmp; fastcgi_temp_path tmp; uwsgi_temp_path tmp; scgi_temp_path tmp;
	server {
		listen unix:%s;
		location / { proxy_pass http://unix:%s:; }
	}
}`

// A proxy is nginx in front of a service. It responds with 502 while the service is stopped.
type proxy struct {
	url      string
	upstream string // the socket of the service
}

// startProxy starts nginx. Without it the test is skipped.
func startProxy(t *testing.T) proxy {
	t.Helper()
	program, err := exec.LookPath("nginx")
	if err != nil || runtime.GOOS != "linux" {
		t.Skip("needs nginx on Linux")
	}
	dir, err := os.MkdirTemp("", "") // t.TempDir can be too long for a socket
	require.NoError(t, err)
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	socket, upstream, config := filepath.Join(dir, "n"), filepath.Join(dir, "u"), filepath.Join(dir, "nginx.conf")
	require.NoError(t, os.WriteFile(config, fmt.Appendf(nil, nginxConfig, socket, upstream), 0o600))
	nginx := exec.CommandContext(t.Context(), program, "-p", dir, "-c", config)
	nginx.Stderr = t.Output()
	require.NoError(t, nginx.Start())
	t.Cleanup(func() { _ = nginx.Wait() })
	require.Eventually(t, func() bool {
		conn, err := net.Dial("unix", socket)
		return err == nil && conn.Close() == nil
	}, time.Minute, 10*time.Millisecond)

	port, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	t.Cleanup(func() { _ = port.Close() })
	go func() {
		for {
			conn, err := port.Accept()
			if err != nil {
				return
			}
			go relay(conn, socket)
		}
	}()
	return proxy{"http://" + port.Addr().String(), upstream}
}

// relay joins a connection of the browser to a Unix socket, until one of them closes.
func relay(browser net.Conn, socket string) {
	defer browser.Close()
	nginx, err := net.Dial("unix", socket)
	if err != nil {
		return
	}
	go func() {
		_, _ = io.Copy(nginx, browser)
		_ = nginx.Close()
	}()
	_, _ = io.Copy(browser, nginx)
}

// start runs a service behind the proxy.
func (p proxy) start(t *testing.T, service func(context.Context, net.Listener) error) (stop func()) {
	t.Helper()
	ln, err := net.Listen("unix", p.upstream)
	require.NoError(t, err)
	ctx, cancel := context.WithCancel(context.Background())
	ended := make(chan error, 1)
	go func() { ended <- service(ctx, ln) }()
	stop = sync.OnceFunc(func() {
		cancel()
		require.NoError(t, <-ended)
	})
	t.Cleanup(stop)
	return stop
}

// await waits until a JavaScript expression is true.
func (w window) await(condition string) {
	w.t.Helper()
	_, err := chromedp.Run(w.ctx, chromedp.PollFunction[bool]("() => "+condition, chromedp.WithPollingTimeout(time.Minute)))
	require.NoError(w.t, err, condition)
}

func TestPageSurvivesARestartBehindNginx(t *testing.T) {
	t.Parallel()
	p, dir := startProxy(t), t.TempDir()
	todo := func(ctx context.Context, ln net.Listener) error { return run(ctx, ln, dir) }
	stop := p.start(t, todo)
	w := window{t, openBrowser(t)}.open(p.url)
	w.add("milk")
	w.shows("- milk")

	stop()
	w.await(`document.getElementById('problem').textContent.includes('does not answer')`)
	w.shows()

	p.start(t, todo)
	w.shows("- milk")
	w.await(`document.getElementById('problem').textContent === ''`)
	w.add("tea")
	w.shows("- milk", "- tea")
}

// manualPage has what the script of the manual leaves to its reader. The title is the view.
const manualPage = `<!doctype html><title></title><script>
const versions = {}, shown = new Map()
const draw = () => document.title = [...shown].join(" ")
const show = (key, value) => { value === undefined ? shown.delete(key) : shown.set(key, value); draw() }
const clear = () => { shown.clear(); draw() }
%s</script>`

// The test of the manual is here because only this module and the command depend on a browser.
func TestScriptOfTheManualSurvivesARestartBehindNginx(t *testing.T) {
	t.Parallel()
	manual, err := os.ReadFile("../../docs/http.md")
	if os.IsNotExist(err) {
		t.Skip("a downloaded module does not contain the manual")
	}
	require.NoError(t, err)
	script := regexp.MustCompile("(?s)```js\r?\n(.*?)```").FindSubmatch(manual)[1]

	ctx, p := t.Context(), startProxy(t)
	b, err := kv.New().CreateBucket(ctx, kv.Config{Bucket: "settings"})
	require.NoError(t, err)
	mux := http.NewServeMux()
	mux.Handle("/settings/", http.StripPrefix("/settings", &kvhttp.Handler{Bucket: b}))
	mux.HandleFunc("/{$}", func(w http.ResponseWriter, _ *http.Request) { fmt.Fprintf(w, manualPage, script) })
	service := func(ctx context.Context, ln net.Listener) error { return serve(ctx, ln, mux) }
	stop := p.start(t, service)
	_, err = b.Apply(ctx, kv.PutOp("session", []byte("ann")), kv.PutOp("color", []byte("red")))
	require.NoError(t, err)
	w := window{t, openBrowser(t)}.open(p.url)
	w.await(`document.title === "session,ann color,red"`)

	stop()
	w.await(`document.title === ""`)
	_, err = b.Erase(ctx, "session", 1) // no marker tells the next stream
	require.NoError(t, err)

	p.start(t, service)
	w.await(`document.title === "color,red"`)
	_, err = b.PutString(ctx, "color", "blue")
	require.NoError(t, err)
	w.await(`document.title === "color,blue"`)
}
