package main

import (
	"context"
	"crypto/rand"
	"embed"
	"encoding/json"
	"errors"
	"fmt"
	"html/template"
	"log"
	"net/http"
	"regexp"
	"strings"
	"time"

	"github.com/nats-io/nats.go/jetstream"
)

// lifetime is how long a list stays after its last change, and a cookie after its last use.
const lifetime = 30 * 24 * time.Hour

var (
	//go:embed page.html
	pageText string
	page     = template.Must(template.New("page").Parse(pageText))

	//go:embed static
	static embed.FS
)

// openLists returns the bucket of all lists. The key of a list is the id of its session.
func openLists(ctx context.Context, js jetstream.KeyValueManager) (jetstream.KeyValue, error) {
	return js.CreateOrUpdateKeyValue(ctx, jetstream.KeyValueConfig{
		Bucket:         "todo",
		Description:    "to-do lists by session",
		TTL:            lifetime,
		LimitMarkerTTL: time.Minute, // open pages see that a list has expired
	})
}

// An app serves the lists in a bucket.
type app struct {
	lists   jetstream.KeyValue
	closing <-chan struct{} // closed when streams have to end
}

func newHandler(lists jetstream.KeyValue, closing <-chan struct{}) http.Handler {
	a := &app{lists, closing}
	mux := http.NewServeMux()
	mux.Handle("GET /static/", http.FileServerFS(static))
	mux.HandleFunc("GET /{$}", a.page)
	mux.HandleFunc("GET /changes", a.changes)
	mux.HandleFunc("POST /items", a.change(func(l *list, r *http.Request) error {
		return l.add(r.PostFormValue("text"))
	}))
	mux.HandleFunc("POST /items/{id}/text", a.change(func(l *list, r *http.Request) error {
		return l.edit(r.PathValue("id"), r.PostFormValue("was"), r.PostFormValue("text"))
	}))
	mux.HandleFunc("POST /items/{id}/done", a.change(func(l *list, r *http.Request) error {
		return l.setDone(r.PathValue("id"), r.PostFormValue("done") == "true")
	}))
	mux.HandleFunc("POST /items/{id}/delete", a.change(func(l *list, r *http.Request) error {
		return l.remove(r.PathValue("id"))
	}))
	mux.HandleFunc("POST /clear", a.change(func(l *list, _ *http.Request) error {
		return l.clearDone()
	}))
	return secure(mux)
}

// secure rejects large requests and those of other sites. Pages load nothing from elsewhere.
func secure(h http.Handler) http.Handler {
	h = http.NewCrossOriginProtection().Handler(http.MaxBytesHandler(h, 16<<10))
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Security-Policy", "default-src 'self'; base-uri 'none'; frame-ancestors 'none'")
		w.Header().Set("X-Content-Type-Options", "nosniff")
		w.Header().Set("Cache-Control", "no-cache")
		h.ServeHTTP(w, r)
	})
}

// A session id is never used unchecked: as a pattern, ">" would be the lists of all sessions.
var sessionID = regexp.MustCompile(`^[A-Z2-7]{26,52}$`)

// session returns the id of the browser's session. If it has none, a new one begins.
func session(w http.ResponseWriter, r *http.Request) string {
	id := rand.Text()
	if c, err := r.Cookie("todo"); err == nil && sessionID.MatchString(c.Value) {
		id = c.Value
	}
	http.SetCookie(w, &http.Cookie{
		Name: "todo", Value: id, Path: "/", MaxAge: int(lifetime / time.Second),
		HttpOnly: true, SameSite: http.SameSiteLaxMode,
	})
	return id
}

func (a *app) page(w http.ResponseWriter, r *http.Request) {
	l, _, err := a.get(r.Context(), session(w, r))
	if err != nil {
		fail(w, err)
		return
	}
	if err := page.Execute(w, l); err != nil {
		log.Print(err)
	}
}

// changes sends the list now and after each change, as server-sent events with HTML in JSON.
func (a *app) changes(w http.ResponseWriter, r *http.Request) {
	watcher, err := a.lists.Watch(r.Context(), session(w, r))
	if err != nil {
		fail(w, err)
		return
	}
	defer func() { _ = watcher.Stop() }()
	w.Header().Set("Content-Type", "text/event-stream")
	w.Header().Set("X-Accel-Buffering", "no") // otherwise nginx holds events back
	var value []byte
	for caughtUp := false; ; {
		select {
		case <-a.closing:
			return
		case e, ok := <-watcher.Updates():
			if !ok {
				return // the page was closed
			}
			if e == nil {
				caughtUp = true
			} else {
				value = e.Value()
			}
		}
		if caughtUp {
			if err := send(w, value); err != nil {
				log.Print(err)
				return
			}
		}
	}
}

// send sends a list as an event.
func send(w http.ResponseWriter, value []byte) error {
	l, err := decode(value)
	if err != nil {
		return err
	}
	var html strings.Builder
	if err := page.ExecuteTemplate(&html, "list", l); err != nil {
		return err
	}
	data, err := json.Marshal(html.String())
	if err != nil {
		return err
	}
	if _, err := fmt.Fprintf(w, "data: %s\n\n", data); err != nil {
		return err
	}
	return http.NewResponseController(w).Flush()
}

// change returns a handler that changes the list of the session with f.
func (a *app) change(f func(*list, *http.Request) error) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		if err := r.ParseForm(); err != nil {
			fail(w, &rejection{http.StatusBadRequest, "The request is too large, or not a form."})
			return
		}
		if err := a.update(r.Context(), session(w, r), func(l *list) error { return f(l, r) }); err != nil {
			fail(w, err)
			return
		}
		http.Redirect(w, r, "/", http.StatusSeeOther)
	}
}

// update changes a list by compare-and-swap. If another window was faster, f gets the newer list.
func (a *app) update(ctx context.Context, id string, f func(*list) error) error {
	for {
		l, revision, err := a.get(ctx, id)
		if err != nil {
			return err
		}
		if err := f(&l); err != nil {
			return err
		}
		value, err := json.Marshal(l)
		if err != nil {
			return err
		}
		if revision == 0 {
			_, err = a.lists.Create(ctx, id, value)
		} else {
			_, err = a.lists.Update(ctx, id, value, revision)
		}
		if !isConflict(err) {
			return err
		}
	}
}

// errInFlight is how a replicated bucket can reject a Create during another write of the key.
var errInFlight = &jetstream.APIError{ErrorCode: jetstream.JSErrCodeStreamWrongLastSequenceConstant}

// isConflict reports whether a write was rejected because of another write.
func isConflict(err error) bool {
	return errors.Is(err, jetstream.ErrKeyExists) || errors.Is(err, jetstream.ErrKeyRevisionMismatch) || errors.Is(err, errInFlight)
}

// get returns a list and its revision. A list that was never changed, or has expired, is empty.
func (a *app) get(ctx context.Context, id string) (list, uint64, error) {
	e, err := a.lists.Get(ctx, id)
	if errors.Is(err, jetstream.ErrKeyNotFound) {
		return nil, 0, nil
	}
	if err != nil {
		return nil, 0, err
	}
	l, err := decode(e.Value())
	return l, e.Revision(), err
}

// decode returns the list in a value. The value of a marker is empty, and so is its list.
func decode(value []byte) (l list, err error) {
	if len(value) > 0 {
		err = json.Unmarshal(value, &l)
	}
	return l, err
}

// fail answers a request with an error. Only rejections are for the user.
func fail(w http.ResponseWriter, err error) {
	if r, ok := errors.AsType[*rejection](err); ok {
		http.Error(w, r.text, r.status)
		return
	}
	log.Print(err)
	http.Error(w, "The list is not available.", http.StatusInternalServerError)
}
