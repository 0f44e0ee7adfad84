package page

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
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
	u.site.change(func(db *kv.DB) {
		b, err := db.Bucket(u.t.Context(), "shop")
		require.NoError(u.t, err)
		_, err = b.PutString(u.t.Context(), "tick", value)
		require.NoError(u.t, err)
	})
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

// replaces clicks a field, and types over its text.
func (u *user) replaces(selector, text string) {
	u.t.Helper()
	u.click("css:" + selector)
	u.until(`_ => { document.activeElement.select(); return true }`, "")
	u.types(text)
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
	t.Parallel()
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
		u.click("css:input[name=ttl]")
		u.types("2h")
		u.click("Headers")
		u.click("css:details textarea")
		u.types("By: ann")
		u.click("Create")
		u.shows("Created color.")
		e := u.newest("color")
		require.Equal(t, "red", string(e.Value))
		require.Equal(t, map[string][]string{"By": {"ann"}}, e.Headers)
		require.Equal(t, 2*time.Hour, e.Expires.Sub(e.Created))
	})

	t.Run("the TTL of a key", func(t *testing.T) {
		u := newUser(t, browser, "&key=image", "image", "\x00old")
		u.click("TTL…")
		u.hasFocus("input[name=ttl]")
		u.shows("The key does not expire.")
		u.types("soon")
		u.click("Set TTL")
		u.shows(`"soon" is not a duration`)
		u.replaces("input[name=ttl]", "7d")
		u.click("Set TTL")
		u.shows("expires in 7 d")
		e := u.newest("image")
		require.Equal(t, "\x00old", string(e.Value))
		require.Equal(t, 7*24*time.Hour, e.Expires.Sub(e.Created))

		u.click("TTL…")
		u.click("Remove TTL")
		u.shows("Removed the TTL of image.")
		require.Zero(t, u.newest("image").Expires)
	})

	t.Run("the settings of a bucket", func(t *testing.T) {
		u := newUser(t, browser, "")
		u.click("Settings")
		u.hasFocus("textarea[name=description]")
		u.types("mine")
		u.replaces("input[name=ttl]", "soon")
		u.click("Save")
		u.shows(`TTL: "soon" is not a duration`)
		u.replaces("input[name=ttl]", "30d")
		u.click("css:input[name=evict]")
		u.click("css:input[name=compress]")
		u.click("css:input[name=compress]")

		u.site.reconfigure(func(cfg *kv.Config) {
			cfg.Description = "theirs"
			cfg.MaxValueSize = 2048
		})
		u.click("Save")
		u.shows("Description is now theirs.")
		u.until(`want => document.querySelector('input[name=max-value-size]').value === want`, "2KiB")
		require.Zero(t, u.site.config().TTL)

		u.replaces("input[name=history]", "02")
		u.click("Save")
		u.shows("As of now, that removes 3 revisions, and 1 value will expire later.")
		u.click("css:dialog button")
		require.EqualValues(t, 5, u.site.config().History)
		u.click("Save")
		u.click("Change the settings")
		u.shows("Saved the settings of shop.")
		want := kv.Config{Bucket: "shop", Description: "mine", History: 2, TTL: 30 * 24 * time.Hour, MaxValueSize: 2048, MaxBytes: -1}
		want.Evict = true
		require.Equal(t, want, u.site.config())

		u.click("Settings")
		u.until(`selector => document.querySelector(selector)?.checked`, "input[name=evict]")
	})

	t.Run("Undo all names its bucket, and stays with it", func(t *testing.T) {
		s := newSite(t, func(db *kv.DB) {
			bucket(t, db, "shop", 5, "cart.1", "apple", "cart.2", "pear")
			bucket(t, db, "other", 1, "color", "red")
		})
		w := open(t, browser, s.URL()+"#bucket=shop")
		w.press("Delete all keys that begin with cart.")
		w.press("Delete 2 keys")
		w.shows("Deleted 2 keys.")
		w.do(chromedp.Click(chromedp.CSS("li[data-id=other] a")))
		w.shows("color red")
		w.shows("Undo all in shop")
		w.until(`selector => !document.querySelector(selector)`, ".busy")
		w.do(chromedp.Click(chromedp.CSS(".notice button")))
		w.until(`want => document.querySelector('li[data-id=shop]').textContent.includes(want)`, "2 keys")
	})

	// Chromium takes quadratic time to fill a text area with dir=auto, and linear time otherwise.
	t.Run("a long value is put into its editor once, with a fixed direction", func(t *testing.T) {
		long := "[" + strings.Repeat(`{"name":"שלום"},`, 5000) + "1]"
		u := newUser(t, browser, "&key=long", "long", long, "hebrew", "1. שלום")
		u.click("Edit")
		u.hasFocus("textarea[dir=ltr]")
		u.until(`_ => {
			const create = document.createElement.bind(document)
			window.created = []
			document.createElement = name => {
				window.created.push(create(name))
				return window.created.at(-1)
			}
			return true
		}`, "")
		u.types("  ")
		u.until(`name => created.some(e => e.matches(name)) && created.every(e => !e.matches(name) || e.value === '')`, "textarea")
		u.click("Save")
		u.shows("Saved long.")
		require.Equal(t, long, string(u.newest("long").Value))

		u.click("css:li[data-id=hebrew] a")
		u.until(`selector => Boolean(document.querySelector(selector))`, "pre[dir=rtl]")
		u.click("Edit")
		u.hasFocus("textarea[dir=rtl]")
	})

	t.Run("a very long value is replaced with a file, or edited on request", func(t *testing.T) {
		u := newUser(t, browser, "&key=long", "long", strings.Repeat("a line of text\n", 34_000))
		u.click("Edit")
		u.shows("the editor can freeze the page")
		u.until(`selector => !document.querySelector(selector)`, "textarea")
		u.click("Edit here")
		u.until(`selector => document.querySelector(selector)?.value.length > 500000`, "textarea")
		u.click("Cancel")

		file := filepath.Join(t.TempDir(), "long")
		require.NoError(t, os.WriteFile(file, []byte("short"), 0o600))
		u.shows("Replace with a file")
		u.do(chromedp.SetUploadFiles(chromedp.CSS("input[type=file]"), []string{file}))
		u.shows("Replaced long.")
		require.Equal(t, "short", string(u.newest("long").Value))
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
		u.shows("The value has expired, or was deleted or purged.")
		u.do(chromedp.KeyEvent("s"))
		u.site.change(func(db *kv.DB) { bucket(t, db, "shop", 5, "color", "blue") })
		u.shows("The key has a new value")
		u.do(chromedp.KeyEvent("h"))
		u.click("Save my text anyway")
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
		u.shows("No key matched then.") // the listing adds its time to the banner, which moves the link
		u.do(chromedp.Click(chromedp.CSS(".past a.primary")))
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
			const writing = [...document.querySelectorAll('button')].filter(b => /^(New key|Edit|TTL|Delete|Undo|Restore)/.test(b.textContent))
			return writing.every(b => b.disabled) && writing.map(b => b.textContent).join() === want
		}`, "New key,Undo,Edit,TTL…,Delete,Restore")
	})
}
