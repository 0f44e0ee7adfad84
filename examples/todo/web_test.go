package main

import (
	"context"
	"encoding/json"
	"html"
	"net/http"
	"net/http/httptest"
	"net/url"
	"regexp"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/nats-io/nats.go/jetstream"
	"github.com/revkv/kv"
	"github.com/revkv/kv/natskv"
	"github.com/stretchr/testify/require"
)

// newLists returns a bucket in memory.
func newLists(t *testing.T) jetstream.KeyValue {
	t.Helper()
	lists, err := openLists(t.Context(), natskv.New(kv.New()))
	require.NoError(t, err)
	return lists
}

// A browser sends requests to a handler and keeps the cookie.
type browser struct {
	t       *testing.T
	handler http.Handler
	cookie  *http.Cookie
}

func newBrowser(t *testing.T, lists jetstream.KeyValue) *browser {
	return &browser{t: t, handler: newHandler(lists, nil)}
}

func (b *browser) do(r *http.Request) *httptest.ResponseRecorder {
	if b.cookie != nil {
		r.AddCookie(b.cookie)
	}
	w := httptest.NewRecorder()
	b.handler.ServeHTTP(w, r)
	for _, c := range w.Result().Cookies() {
		b.cookie = c
	}
	return w
}

// newForm returns a request with a form of names and values.
func newForm(path string, fields ...string) *http.Request {
	form := url.Values{}
	for i := 0; i < len(fields); i += 2 {
		form.Set(fields[i], fields[i+1])
	}
	r := httptest.NewRequest("POST", path, strings.NewReader(form.Encode()))
	r.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	return r
}

// send sends a form that the server accepts.
func (b *browser) send(path string, fields ...string) {
	b.t.Helper()
	w := b.do(newForm(path, fields...))
	require.Equal(b.t, http.StatusSeeOther, w.Code, w.Body)
}

// item returns the path of the item with a text.
func (b *browser) item(text string) string {
	b.t.Helper()
	for _, it := range itemPattern.FindAllStringSubmatch(b.do(httptest.NewRequest("GET", "/", nil)).Body.String(), -1) {
		if html.UnescapeString(it[3]) == text {
			return "/items/" + it[1]
		}
	}
	b.t.Fatalf("no item %q", text)
	return ""
}

func (b *browser) shows(want ...string) {
	b.t.Helper()
	w := b.do(httptest.NewRequest("GET", "/", nil))
	require.Equal(b.t, http.StatusOK, w.Code)
	require.Equal(b.t, want, itemsIn(w.Body.String()))
}

var itemPattern = regexp.MustCompile(`(?s)<li id="(\w+)"( class="done")?>.*?<textarea[^>]*>([^<]*)</textarea>`)

// itemsIn returns the items of a page: "- open" and "x done".
func itemsIn(page string) (items []string) {
	for _, it := range itemPattern.FindAllStringSubmatch(page, -1) {
		mark := "- "
		if it[2] != "" {
			mark = "x "
		}
		items = append(items, mark+html.UnescapeString(it[3]))
	}
	return items
}

func TestForms(t *testing.T) {
	b := newBrowser(t, newLists(t))
	b.shows()
	b.send("/items", "text", "milk")
	b.send("/items", "text", "  <b>bread</b>\r\n& \"salt\" ")
	b.send("/items", "text", "tea")
	b.shows("- milk", `- <b>bread</b> & "salt"`, "- tea")

	b.send(b.item("milk")+"/done", "done", "true")
	b.send(b.item("tea")+"/done", "done", "true")
	b.shows("x milk", `- <b>bread</b> & "salt"`, "x tea")
	b.send(b.item("tea")+"/done", "done", "false")
	b.send(b.item("tea")+"/text", "was", "tea", "text", "green tea")
	b.shows("x milk", `- <b>bread</b> & "salt"`, "- green tea")

	b.send("/clear")
	b.shows(`- <b>bread</b> & "salt"`, "- green tea")
	b.send(b.item("green tea") + "/delete")
	b.shows(`- <b>bread</b> & "salt"`)
}

func TestRejectedFormsChangeNothing(t *testing.T) {
	b := newBrowser(t, newLists(t))
	b.send("/items", "text", "milk")
	milk := b.item("milk")
	crossSite := newForm("/clear")
	crossSite.Header.Set("Sec-Fetch-Site", "cross-site")
	tests := []struct {
		name string
		form *http.Request
		want int
	}{
		{"no text", newForm("/items", "text", " \n "), http.StatusBadRequest},
		{"long text", newForm("/items", "text", strings.Repeat("ä", maxText+1)), http.StatusBadRequest},
		{"large form", newForm("/items", "text", "tea", "more", strings.Repeat("x", 16<<10)), http.StatusBadRequest},
		{"no new text", newForm(milk+"/text", "was", "milk", "text", ""), http.StatusBadRequest},
		{"deleted item", newForm("/items/other/text", "was", "milk", "text", "tea"), http.StatusNotFound},
		{"text that another window changed", newForm(milk+"/text", "was", "oat", "text", "tea"), http.StatusPreconditionFailed},
		{"form of another site", crossSite, http.StatusForbidden},
	}
	for _, test := range tests {
		t.Run(test.name, func(t *testing.T) {
			require.Equal(t, test.want, b.do(test.form).Code)
			b.shows("- milk")
		})
	}
}

func TestListHasALimit(t *testing.T) {
	b := newBrowser(t, newLists(t))
	longest := strings.Repeat("ä", maxText)
	for range maxItems {
		b.send("/items", "text", longest)
	}
	require.Equal(t, http.StatusConflict, b.do(newForm("/items", "text", "tea")).Code)
	b.send(b.item(longest) + "/delete")
	b.send("/items", "text", "tea")
}

func TestSessionsAreSeparate(t *testing.T) {
	lists := newLists(t)
	first, second := newBrowser(t, lists), newBrowser(t, lists)
	first.send("/items", "text", "milk")
	second.shows()
	second.send("/items", "text", "tea")
	first.shows("- milk")
	second.shows("- tea")
	require.True(t, first.cookie.HttpOnly)
	require.Equal(t, http.SameSiteLaxMode, first.cookie.SameSite)
	for _, id := range []string{">", "*", "", "x"} {
		b := newBrowser(t, lists)
		b.cookie = &http.Cookie{Name: "todo", Value: id}
		b.shows()
		require.NotEqual(t, id, b.cookie.Value)
	}
}

// overtaken is a bucket with a concurrent write before the next one.
type overtaken struct {
	jetstream.KeyValue
	write func()
}

func (o *overtaken) overtake() {
	if write := o.write; write != nil {
		o.write = nil
		write()
	}
}

func (o *overtaken) Create(ctx context.Context, key string, value []byte, opts ...jetstream.KVCreateOpt) (uint64, error) {
	o.overtake()
	return o.KeyValue.Create(ctx, key, value, opts...)
}

func (o *overtaken) Update(ctx context.Context, key string, value []byte, revision uint64) (uint64, error) {
	o.overtake()
	return o.KeyValue.Update(ctx, key, value, revision)
}

func TestWindowsLoseNoChange(t *testing.T) {
	lists := &overtaken{KeyValue: newLists(t)}
	b := newBrowser(t, lists)
	b.shows() // begins the session
	lists.write = func() { b.send("/items", "text", "milk") }
	b.send("/items", "text", "tea")
	b.shows("- milk", "- tea")
	milk := b.item("milk")
	lists.write = func() { b.send(milk+"/done", "done", "true") }
	b.send(milk+"/text", "was", "milk", "text", "oat milk")
	b.shows("x oat milk", "- tea")
}

func TestStream(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		closing := make(chan struct{})
		lists := newLists(t)
		b := &browser{t: t, handler: newHandler(lists, closing)}
		other := newBrowser(t, lists)
		b.send("/items", "text", "milk")

		var stream *httptest.ResponseRecorder
		ended := make(chan struct{})
		cookie := *b.cookie
		go func() {
			defer close(ended)
			page := &browser{t: t, handler: b.handler, cookie: &cookie}
			stream = page.do(httptest.NewRequest("GET", "/changes", nil))
		}()
		synctest.Wait()
		b.send("/items", "text", "tea")
		synctest.Wait()
		other.send("/items", "text", "salt")
		b.send(b.item("milk")+"/done", "done", "true")
		synctest.Sleep(lifetime)
		close(closing)
		<-ended

		var got [][]string
		for event := range strings.SplitSeq(strings.TrimSuffix(stream.Body.String(), "\n\n"), "\n\n") {
			var page string
			require.NoError(t, json.Unmarshal([]byte(strings.TrimPrefix(event, "data: ")), &page))
			got = append(got, itemsIn(page))
		}
		require.Equal(t, [][]string{{"- milk"}, {"- milk", "- tea"}, {"x milk", "- tea"}, nil}, got)
	})
}
