package page

import (
	"net/url"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/chromedp/chromedp"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
)

// removers remove a key of the bucket b on purpose.
var removers = map[string]func(t *testing.T, key string) func(*kv.DB){"purge": purge, "shred": shred}

func purge(t *testing.T, key string) func(*kv.DB) {
	return func(db *kv.DB) {
		_, err := bucket(t, db, "b", 5).Purge(t.Context(), key)
		require.NoError(t, err)
	}
}

func shred(t *testing.T, key string) func(*kv.DB) {
	return func(db *kv.DB) { require.NoError(t, bucket(t, db, "b", 5).Shred(t.Context(), key)) }
}

// forgets waits until neither the page nor its editor shows a text.
func (w window) forgets(text string) {
	w.t.Helper()
	w.until("text => !"+shownText+".includes(text) && !document.querySelector('textarea')?.value.includes(text)", text)
}

func TestBrowserForgetsWhatIsRemoved(t *testing.T) {
	t.Parallel()
	browser := openBrowser(t)
	secret := kv.Headers(headers{"Owner": {"SECRET"}})
	for name, remove := range removers {
		t.Run(name+" in the editor", func(t *testing.T) {
			s := newSite(t, putK(t, 5, "old"))
			w := open(t, browser, s.URL()+keyFragment)
			w.edits("mine")
			s.change(putK(t, 5, "SECRET", secret))
			w.press("Save")
			w.shows("Somebody else")
			s.change(remove(t, "k"))
			w.shows("The value was " + map[string]string{"purge": "purged", "shred": "shredded"}[name])
			w.forgets("SECRET")
			before := s.revisions("b", "k")
			save := chromedp.KeyEvent("s", chromedp.KeyModifiers(chromedp.ModifierCtrl))
			w.do(chromedp.KeyEvent("\r\r"), chromedp.Focus(textField), save, save, chromedp.KeyEvent("!"))
			require.Equal(t, before, s.revisions("b", "k"))
			w.press("Create the key again")
			w.shows("Created k.")
			assert.Contains(t, string(s.newestK().Value), "mine")
			assert.Empty(t, s.newestK().Headers)

			s.change(putK(t, 5, "SECRET", secret))
			w.shows("Owner: SECRET")
			w.press("Edit")
			w.hasFocus("textarea")
			s.change(remove(t, "k"))
			w.forgets("SECRET")
			w.lacks("New value")
		})

		t.Run(name+" in the lists that hold still", func(t *testing.T) {
			s := newSite(t, func(db *kv.DB) { bucket(t, db, "b", 5, "j", "1", "j", "2", "k", "SECRET", "l", "HIDDEN") })
			w := open(t, browser, s.URL()+"#bucket=b")
			w.shows("Recent changes l")
			w.do(chromedp.Focus(chromedp.CSS(".changes a")))
			s.change(remove(t, "k"))
			w.forgets("SECRET")
			w.do(chromedp.Navigate(s.URL() + "#bucket=b&at=1&pane=back"))
			w.shows("HIDDEN deleted")
			s.change(remove(t, "l"))
			w.forgets("HIDDEN")
			w.press("Compare again")
			w.previews("j 2 1")
		})
	}
}

func TestBrowserSaysWhyAPreviewLeavesKeys(t *testing.T) {
	atBothWidths(t, func(t *testing.T, open opener) {
		repo, archive := t.TempDir(), filepath.Join(t.TempDir(), "old.tar")
		var point string
		s := newSite(t, func(db *kv.DB) {
			bucket(t, db, "b", 5, "k", "good", "purged", "p", "shredded", "SECRET")
			point = savePoint(t, db, repo)
			file, err := os.Create(archive)
			require.NoError(t, err)
			require.NoError(t, db.Backup(t.Context(), file))
			require.NoError(t, file.Close())
			putK(t, 5, "good", kv.KeyTTL(time.Hour))(db)
			purge(t, "purged")(db)
			shred(t, "shredded")(db)
			savePoint(t, db, repo) // from now on, the repository hides the key
		})
		s.useBackup(repo, nil)
		w := open(t, s.URL()+"#bucket=b&pane=restore&until=now&time="+url.QueryEscape(point))
		w.unfold()
		w.shows("Left alone: 1 key purged since: purged")
		w.shows("Left out: 1 key shredded since")
		w.shows("expires never")
		w.lacks("written after")
		w.fits()
		w.press("Restore purged keys too")
		w.shows("Revert 2 keys")
		w.press("Restore purged keys too")
		w.shows("Revert 1 key")
		w.unfold()
		w.press("purged")
		w.shows("Revision 2 saved")

		s.useBackup(archive, nil)
		require.NoError(t, os.Remove(archive))
		open(t, s.URL()+"#bucket=b&pane=restore").shows("old.tar is no longer there")
	})
}
