package page

import (
	"strings"
	"testing"

	"github.com/chromedp/chromedp"
	"github.com/stretchr/testify/assert"

	"github.com/revkv/kv"
	"github.com/revkv/kv/cmd/kv/internal/clitest"
	"github.com/revkv/kv/internal/testkit/proxy"
)

// A restartable starts a server on a directory. Only clients with the token can connect.
type restartable func(t *testing.T, dir, token string) (address string, stop func())

var restartables = map[string]restartable{
	"kv serve": func(t *testing.T, dir, token string) (string, func()) {
		url, stop := clitest.Serve(t, dir, "--no-auth=false", "--token", token)
		return strings.TrimPrefix(url, "nats://"), stop
	},
	"nats-server": func(t *testing.T, dir, token string) (string, func()) {
		server := clitest.StartNATSIn(t, dir, "authorization { token: "+token+" }")
		return server.Addr().String(), func() { clitest.StopNATS(server) }
	},
}

// disables waits until a button is disabled.
func (w window) disables(name string) {
	w.t.Helper()
	w.until("name => [...document.querySelectorAll('button')].find(b => b.textContent === name)?.disabled", name)
}

// hasStatus waits until the header shows a state of the connection.
func (w window) hasStatus(text string) {
	w.t.Helper()
	w.until(`text => document.querySelector('.connection')?.textContent === text`, text)
}

// hasState waits until an expression on the variable state of state.js is true.
func (w window) hasState(expression string) {
	w.t.Helper()
	w.runs("void import('./state.js').then(({ state }) => { globalThis.state = state })")
	w.until("() => Boolean(globalThis.state && "+expression+")", expression)
}

func TestBrowserTellsTheTruthInAnOutage(t *testing.T) {
	t.Parallel()
	browser := openBrowser(t)
	for name, startServer := range restartables {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			link := proxy.NewSwitch(t) // its address outlasts the ports of the servers
			run := func(token string) (url string, stop func()) {
				address, stopServer := startServer(t, dir, token)
				link.Forward(address)
				return "nats://" + token + "@" + address, func() {
					link.Forward("")
					stopServer()
				}
			}
			url, stop := run("first")
			clitest.MustRunOn(t, url, "add b --history 5 --timeout 1m", "put b k good --timeout 1m", "put b k bad --timeout 1m")
			command := clitest.StartCommand(t, "ui", "--server", link.Address(), "--token", "first", "--timeout", "1h")
			command.Expect("Open this address")
			page := command.Next()
			editor := open(t, browser, page+keyFragment)
			editor.edits("mine")
			preview := open(t, browser, page+"#bucket=b&at=1&pane=back")
			preview.previews("k bad good")

			// The outage begins during a refresh, whose requests are lost. Nothing may wait for their timeout.
			link.Hold(proxy.Requests)
			preview.runs("void import('./state.js').then(({ load }) => load())")
			preview.hasState("state.loading")
			link.Cut()
			stop()
			editor.hasStatus("offline")
			editor.disables("Save")
			preview.hasState("!state.loading")
			preview.hasStatus("offline")
			// A new event stream begins, as when the user returns to the tab.
			preview.runs("globalThis.oldEvent = state.server; dispatchEvent(new Event('reconnect'))")
			preview.hasState("state.server !== oldEvent")
			preview.previews("k bad good")
			preview.disables("Revert 1 key in the whole bucket")
			reloaded := open(t, browser, page+keyFragment)
			reloaded.shows("This could not be read.")
			reloaded.lacks("There is no bucket")
			chart := open(t, browser, page+"#bucket=b&pane=chart")
			chart.shows("This could not be read.")
			list := open(t, browser, page)
			list.shows("The list of buckets could not be read.")
			list.lacks("There are no buckets")

			url, stop = run("first")
			reloaded.shows("good→bad")
			reloaded.hasStatus("live")
			chart.until(`selector => Boolean(document.querySelector(selector))`, ".detail svg")
			list.shows("Recent changes k")
			editor.until(`text => document.querySelector('textarea').value === text`, "mine")
			preview.press("Revert 1 key in the whole bucket")
			preview.shows("Reverted 1 key")
			assert.Equal(t, "good", clitest.RunOn(t, url, "", "get", "b", "k", "--raw", "--timeout", "1m").Out)

			stop()
			run("second")
			command.Expect("the server has rejected the credentials. Restart kv ui")
			reloaded.shows("the server has rejected the credentials. Restart kv ui")
			reloaded.hasStatus("offline")
			reloaded.lacks("keeps trying")
		})
	}
}

func TestBrowserWritesOnceTheDirectoryIsFree(t *testing.T) {
	t.Parallel()
	browser := openBrowser(t)
	s := newSite(t, putK(t, 5, "old"))
	var w window
	s.change(func(*kv.DB) {
		w = open(t, browser, s.URL()+keyFragment)
		w.shows("Another program has the directory open")
		w.disables("Edit")
	})
	w.forgets("Another program")
	w.press("Edit")
	w.do(chromedp.SendKeys(textField, "er"))
	w.press("Save")
	w.shows("Saved k.")
}
