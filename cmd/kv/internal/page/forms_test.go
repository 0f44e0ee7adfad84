package page

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
)

// A user operates the page with real mouse and key events. Another program writes to the bucket
// "shop" in the middle of every click and of every text, so the page is redrawn at the worst times.
type user struct {
	window
	site  *site
	ticks int
}

// newUser opens a page on the bucket "shop", which contains some pairs of keys and values.
func newUser(t *testing.T, browser context.Context, fragment string, pairs ...string) *user {
	t.Helper()
	s := newSite(t, func(db *kv.DB) { bucket(t, db, "shop", 5, append(pairs, "tick", "a", "tick", "b")...) })
	u := &user{window: open(t, browser, s.URL()+"#bucket=shop"+fragment), site: s}
	u.shows("tick b")
	return u
}

// redraw changes the bucket, and waits until the page shows the change.
func (u *user) redraw() {
	u.t.Helper()
	u.ticks++
	value := fmt.Sprintf("t%d.", u.ticks)
	u.site.change(func(db *kv.DB) { bucket(u.t, db, "shop", 5, "tick", value) })
	u.until(`value => !document.querySelector('.busy') && document.querySelector('.tree')?.textContent.includes(value)`, value)
}

// click clicks the enabled element with a name, or with a selector that starts with "css:".
func (u *user) click(name string) {
	u.t.Helper()
	const locate = `name => {
		const element = name.startsWith('css:') ? document.querySelector(name.slice(4))
			: [...document.querySelectorAll('button, a, summary')].find(e => e.textContent === name || e.ariaLabel === name)
		if (!element || element.disabled || document.querySelector('.busy')) return null
		element.scrollIntoView({block: 'nearest'})
		const {x, y, width, height} = element.getBoundingClientRect()
		return [x + width / 2, y + height / 2]
	}`
	at, err := chromedp.Run(u.ctx, chromedp.PollFunction[[]float64](locate,
		chromedp.WithPollingArgs(name), chromedp.WithPollingTimeout(time.Minute)))
	require.NoError(u.t, err, name)
	u.do(chromedp.MouseEvent("mousePressed", at[0], at[1], chromedp.ButtonLeft, chromedp.ClickCount(1)))
	u.redraw()
	u.do(chromedp.MouseEvent("mouseReleased", at[0], at[1], chromedp.ButtonLeft, chromedp.ClickCount(1)))
}

// types types into the element that has the focus.
func (u *user) types(text string) {
	u.t.Helper()
	u.do(chromedp.KeyEvent(text[:len(text)/2]))
	u.redraw()
	u.do(chromedp.KeyEvent(text[len(text)/2:]))
}

func (w window) hasFocus(selector string) {
	w.t.Helper()
	w.until(`selector => document.activeElement.matches(selector)`, selector)
}

// newest returns the newest value of a key of the bucket "shop".
func (u *user) newest(key string) kv.Entry {
	u.t.Helper()
	e, err := u.site.get(u.t.Context(), "shop", key, u.site.revisions("shop", key)[0].Revision)
	require.NoError(u.t, err)
	return e
}

func TestForms(t *testing.T) {
	browser := openBrowser(t)

	t.Run("new bucket", func(t *testing.T) {
		u := newUser(t, browser, "")
		u.click("New bucket")
		u.hasFocus("input[name=bucket]")
		u.types("orders")
		u.click("css:input[name=history]")
		u.do(chromedp.KeyEvent(kb.End + kb.Backspace + kb.Backspace))
		u.types("50")
		u.click("Create")
		u.shows("No key has a value.")
		b, err := u.site.source.Bucket(t.Context(), "orders")
		require.NoError(t, err)
		require.EqualValues(t, 50, b.Config().History)
	})

	t.Run("the first bucket, while another program creates one", func(t *testing.T) {
		s := newSite(t, func(*kv.DB) {})
		w := open(t, browser, s.URL())
		w.shows("There are no buckets yet.")
		w.do(chromedp.Click(chromedp.CSS(".buckets .button")))
		w.hasFocus("input[name=bucket]")
		w.do(chromedp.KeyEvent("ord"))
		s.change(func(db *kv.DB) { bucket(t, db, "other", 1, "k", "v") })
		w.shows("other")
		w.do(chromedp.KeyEvent("ers\r"))
		w.until(`hash => location.hash === hash`, "#bucket=orders")
	})

	t.Run("new key", func(t *testing.T) {
		u := newUser(t, browser, "")
		u.click("New key")
		u.hasFocus("input[name=key]")
		u.types("color")
		u.do(chromedp.KeyEvent(kb.Escape)) // must not discard typed input
		u.click("css:textarea")
		u.types("red")
		u.click("Headers")
		u.click("css:details textarea")
		u.types("By: ann")
		u.click("Create")
		u.shows("Created color.")
		e := u.newest("color")
		require.Equal(t, "red", string(e.Value))
		require.Equal(t, map[string][]string{"By": {"ann"}}, e.Headers)
	})

	t.Run("edit, while the key is changed, deleted and removed", func(t *testing.T) {
		u := newUser(t, browser, "&key=color", "color", "red")
		u.click("Edit")
		u.types("di")
		u.site.change(func(db *kv.DB) {
			b := bucket(t, db, "shop", 5)
			_, err := b.Delete(t.Context(), "color")
			require.NoError(t, err)
			require.NoError(t, b.PurgeDeletes(t.Context(), 0))
		})
		u.shows("This key has no value and no history.")
		u.do(chromedp.KeyEvent("s"))
		u.site.change(func(db *kv.DB) { bucket(t, db, "shop", 5, "color", "blue") })
		u.shows("History")
		u.do(chromedp.KeyEvent("h"))
		u.click("Save")
		u.hasFocus(".conflict")
		u.click("Write mine over theirs")
		u.shows("Saved color.")
		require.Equal(t, "reddish", string(u.newest("color").Value))
	})

	t.Run("search, time and revert", func(t *testing.T) {
		u := newUser(t, browser, "", "color", "red", "color", "blue")
		u.click("css:input[name=moment]")
		u.do(chromedp.KeyEvent("1"))
		u.click("css:input[type=search]")
		u.types("tick")
		u.shows("1 key found")
		u.click("css:input[name=moment]")
		u.redraw()
		u.until(`want => [...document.querySelectorAll('.keys input:not([type=range])')].map(i => i.value).join() === want`, "tick,1")
		u.click("Show")
		u.shows("as it was at revision 1")
		u.do(chromedp.Click(chromedp.CSS("a[data-id=revert]")))
		u.hasFocus("section[aria-label=Revert]")
	})

	t.Run("upload", func(t *testing.T) {
		u := newUser(t, browser, "&key=image", "image", "\x00old")
		file := filepath.Join(t.TempDir(), "image")
		require.NoError(t, os.WriteFile(file, []byte("\x00new"), 0o600))
		u.shows("Replace with a file")
		u.redraw()
		u.do(chromedp.SetUploadFiles(chromedp.CSS("input[type=file]"), []string{file}))
		u.shows("Replaced image.")
		require.Equal(t, "\x00new", string(u.newest("image").Value))
	})

	t.Run("the dialog takes the focus, and returns it", func(t *testing.T) {
		u := newUser(t, browser, "", "cart.1", "apple", "cart.2", "pear")
		u.click("cart.2 keys")
		u.click("Delete all keys that begin with cart.")
		u.hasFocus("dialog:modal button")
		u.redraw()
		u.do(chromedp.KeyEvent(kb.Escape))
		u.hasFocus(`button[aria-label^="Delete all"]`)
		u.until(`selector => !document.querySelector(selector)`, "dialog")
		require.Equal(t, "PUT", u.site.revisions("shop", "cart.1")[0].Operation)

		u.do(chromedp.KeyEvent("\r"))
		u.hasFocus("dialog:modal button")
		u.redraw()
		u.do(chromedp.KeyEvent("\t\r"))
		u.shows("Deleted 2 keys.")
		u.hasFocus(".notice p")
		u.redraw()
		u.do(chromedp.KeyEvent("\t\r")) // Undo all
		u.shows("cart. 2 keys")
	})

	t.Run("a replica is read-only", func(t *testing.T) {
		s := newSite(t, func(db *kv.DB) { replica(t, db, "edge", time.Now().Add(-3*time.Hour)) })
		w := open(t, browser, s.URL()+"#bucket=edge&key=a.1")
		w.shows("read-only replica of a bucket on a server. Last synced 3 h ago.")
		w.shows("Save as file")
		w.until(`want => {
			const writing = [...document.querySelectorAll('button')].filter(b => /^(New key|Edit|Delete|Undo|Restore)/.test(b.textContent))
			return writing.every(b => b.disabled) && writing.map(b => b.textContent).join() === want
		}`, "New key,Undo,Edit,Delete,Restore")
	})
}
