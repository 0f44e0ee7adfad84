package main

import (
	"context"
	"net"
	"os/exec"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"
	"github.com/stretchr/testify/require"
)

// A server runs the program. Its directory and its address survive a restart.
type server struct {
	dir, addr string
	stop      func() error
}

func (s *server) start(t *testing.T) {
	t.Helper()
	var ln net.Listener
	require.Eventually(t, func() (free bool) { // after a stop, another connection of the machine can have the port
		var err error
		ln, err = net.Listen("tcp", s.addr)
		return err == nil
	}, time.Minute, time.Millisecond)
	s.addr = ln.Addr().String()
	ctx, cancel := context.WithCancel(context.Background())
	ended := make(chan error, 1)
	go func() { ended <- run(ctx, ln, s.dir) }()
	stop := sync.OnceValue(func() error {
		cancel()
		return <-ended
	})
	t.Cleanup(func() { _ = stop() })
	s.stop = stop
}

// A window is an open page.
type window struct {
	t   *testing.T
	ctx context.Context
}

// openBrowser starts Chromium. Without it the test is skipped.
func openBrowser(t *testing.T) context.Context {
	t.Helper()
	path, err := exec.LookPath("chromium")
	if err != nil {
		t.Skip("needs a browser: ", err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), 8*time.Minute)
	t.Cleanup(cancel)
	options := append(chromedp.DefaultExecAllocatorOptions[:],
		chromedp.ExecPath(path),
		chromedp.StartTimeout(3*time.Minute),
		chromedp.Flag("disable-gpu", true),
		chromedp.Flag("disable-quic", true),
		chromedp.Flag("disable-component-update", true),
	)
	ctx, cancel = chromedp.NewExecAllocator(ctx, options...)
	t.Cleanup(cancel)
	ctx, cancel = chromedp.NewContext(ctx)
	t.Cleanup(cancel)
	require.NoError(t, chromedp.Do(ctx))
	return ctx
}

// open opens another window. It has the session of w, unless the options say otherwise.
func (w window) open(url string, options ...chromedp.ContextOption) window {
	w.t.Helper()
	ctx, cancel := chromedp.NewContext(w.ctx, options...)
	w.t.Cleanup(cancel)
	next := window{w.t, ctx}
	next.do(chromedp.Navigate(url))
	return next
}

func (w window) do(steps ...chromedp.Action[chromedp.Void]) {
	w.t.Helper()
	require.NoError(w.t, chromedp.Do(w.ctx, steps...))
}

const itemsShown = `[...document.querySelectorAll('li')].filter(li => li.checkVisibility())
	.map(li => (li.className ? 'x ' : '- ') + li.querySelector('textarea').value).join('\n')`

// shows waits until the page shows these items: "- open" and "x done".
func (w window) shows(items ...string) {
	w.t.Helper()
	want := strings.Join(items, "\n")
	_, err := chromedp.Run(w.ctx, chromedp.PollFunction[bool](
		"want => "+itemsShown+" === want", chromedp.WithPollingArgs(want), chromedp.WithPollingTimeout(time.Minute)))
	if err != nil {
		got, _ := chromedp.Run(w.ctx, chromedp.Evaluate[string](itemsShown))
		require.Equal(w.t, want, got, err)
	}
}

// add types new items and presses Enter after each.
func (w window) add(items ...string) {
	w.t.Helper()
	w.do(chromedp.SendKeys(chromedp.CSS(".add input"), strings.Join(items, "\r")+"\r"))
}

// In a page, each of these selects the last item.
var (
	lastCheck = chromedp.CSS("li:last-child .check")
	lastText  = chromedp.CSS("li:last-child .text")
)

func TestBrowser(t *testing.T) {
	s := &server{dir: t.TempDir(), addr: "localhost:0"}
	s.start(t)
	browser := openBrowser(t)
	newSession := func(t *testing.T) window {
		return window{t, browser}.open("http://"+s.addr, chromedp.WithNewBrowserContext())
	}

	t.Run("all windows of a session show a change", func(t *testing.T) {
		first, stranger := newSession(t), newSession(t)
		second := first.open("http://" + s.addr)
		first.add("milk", `<b>bread</b> & "salt"`)
		second.shows("- milk", `- <b>bread</b> & "salt"`)
		second.do(chromedp.Click(lastCheck))
		first.shows("- milk", `x <b>bread</b> & "salt"`)
		stranger.add("tea")
		stranger.shows("- tea")
	})

	t.Run("no edit is lost", func(t *testing.T) {
		first := newSession(t)
		second := first.open("http://" + s.addr)
		first.add("milk")
		second.shows("- milk")
		first.do(chromedp.SendKeys(lastText, "oat "))
		second.do(chromedp.SendKeys(lastText, "soy \r"), chromedp.Click(lastCheck))
		first.shows("x oat milk") // the text that is being edited stays
		first.do(chromedp.KeyEvent("\r"))
		first.shows("x soy milk")
		problem, err := chromedp.Run(first.ctx, chromedp.Text(chromedp.CSS("#problem")))
		require.NoError(t, err)
		require.Contains(t, problem, "oat milk")
	})

	t.Run("the keyboard is enough", func(t *testing.T) {
		w := newSession(t)
		w.add("milk", "bread", "tea")
		w.shows("- milk", "- bread", "- tea")
		w.do(chromedp.KeyEvent("\t\t" + kb.ArrowRight + "\t ")) // show active items, and check the first
		w.shows("- bread", "- tea")
		w.do(chromedp.KeyEvent(" ")) // the focus is on the next item
		w.shows("- tea")
		w.do(chromedp.KeyEvent("\t\t\r")) // delete it
		w.shows()
		w.do(chromedp.KeyEvent("\t", chromedp.KeyModifiers(chromedp.ModifierShift)), chromedp.KeyEvent(kb.ArrowRight))
		w.shows("x milk", "x bread")
	})

	t.Run("a restart loses nothing", func(t *testing.T) {
		first := newSession(t)
		second := first.open("http://" + s.addr)
		first.add("milk")
		second.shows("- milk")
		require.NoError(t, s.stop()) // ends the streams of open pages
		s.start(t)
		first.do(chromedp.Reload())
		first.shows("- milk")
		first.add("tea")
		second.shows("- milk", "- tea") // it has connected again by itself
	})
	require.NoError(t, s.stop())
}
