// Package page serves the page of "kv ui".
//
// The page is for one person on this computer. Its address has a random token, and the server answers no
// request without it, for another host, or from another site. The page shows keys and values as text only,
// runs no inline script, and loads nothing from elsewhere. The files are:
//
//	server.go     addresses and protection
//	request.go    requests of the page, and answers; write.go has those that change something
//	state.go      the buckets, sent again whenever one has changed
//	listing.go    the tree of keys; search.go finds keys and values
//	read.go       the value of a key at a revision, as a view, a difference or a file
//	source.go     the buckets, and the lock of their directory
//	history.go    the revisions of a key, and the newest ones of a bucket
//	memory.go     values of buckets that keep no history
//	back.go       bringing back an earlier state
//	change.go     a summary of how a value changed
//	value.go      values as text, JSON, images and bytes, and their comparison
//	static        the page
package page

import (
	"context"
	"crypto/rand"
	"crypto/subtle"
	"embed"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"time"
)

//go:embed static
var static embed.FS

// A Server serves the page.
type Server struct {
	Add string // the command that creates a bucket, for the page

	source *Source
	token  string
	once   atomic.Pointer[string] // a token that is valid once
	hosts  []string               // accepted in the header Host
	memory memory
}

// NewServer returns a server for a listener on a loopback address.
func NewServer(source *Source, listener net.Listener) *Server {
	address := listener.Addr().(*net.TCPAddr)
	hosts := []string{address.String(), fmt.Sprintf("localhost:%d", address.Port)}
	if address.Port == 80 { // browsers leave it out
		hosts = append(hosts, strings.TrimSuffix(hosts[0], ":80"), "localhost")
	}
	return &Server{source: source, token: rand.Text(), memory: memory{buckets: map[string]*seen{}}, hosts: hosts}
}

// URL returns the address of the page.
func (s *Server) URL() string { return "http://" + s.hosts[0] + "/" + s.token + "/" }

// URLForOnce returns an address that leads to the page once. It can be an argument of another program, which all
// users of this computer may see.
func (s *Server) URLForOnce() string {
	token := rand.Text()
	s.once.Store(&token)
	return "http://" + s.hosts[0] + "/" + token + "/"
}

// Serve serves the page until ctx ends.
func (s *Server) Serve(ctx context.Context, l net.Listener) error {
	server := &http.Server{
		Handler: s.handler(), ReadHeaderTimeout: 10 * time.Second,
		BaseContext: func(net.Listener) context.Context { return ctx }, // ends streams too
	}
	defer context.AfterFunc(ctx, func() { _ = server.Close() })()
	if err := server.Serve(l); !errors.Is(err, http.ErrServerClosed) {
		return err
	}
	return nil
}

func (s *Server) handler() http.Handler {
	files, _ := fs.Sub(static, "static") // the name is valid
	mux := http.NewServeMux()
	mux.Handle("GET /", http.FileServerFS(files))
	mux.HandleFunc("GET /events", s.events)
	mux.HandleFunc("GET /keys", s.answer(s.keys))
	mux.HandleFunc("GET /key", s.answer(s.key))
	mux.HandleFunc("GET /changes", s.answer(s.changes))
	mux.HandleFunc("GET /value", s.answer(s.value))
	mux.HandleFunc("GET /diff", s.answer(s.diff))
	mux.HandleFunc("GET /raw", s.answer(s.raw))
	mux.HandleFunc("POST /write", s.answer(s.write))
	mux.HandleFunc("POST /revert", s.answer(s.revert))
	mux.HandleFunc("GET /moment", s.answer(s.moment))
	mux.HandleFunc("GET /back", s.answer(s.backPreview))
	mux.HandleFunc("POST /back", s.answer(s.back))
	mux.HandleFunc("POST /bucket", s.create)
	return s.protect(mux)
}

// protect answers only requests of the page, and removes the token from their paths.
func (s *Server) protect(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		h := w.Header()
		h.Set("Content-Security-Policy", "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; "+
			"base-uri 'none'; form-action 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'")
		h.Set("X-Content-Type-Options", "nosniff")
		h.Set("Referrer-Policy", "no-referrer")
		h.Set("Cross-Origin-Resource-Policy", "same-origin")
		h.Set("Cross-Origin-Opener-Policy", "same-origin")
		h.Set("Cache-Control", "no-store")
		token, path, ok := strings.Cut(strings.TrimPrefix(r.URL.Path, "/"), "/")
		origin, site := r.Header.Get("Origin"), r.Header.Get("Sec-Fetch-Site")
		switch {
		case !slices.Contains(s.hosts, r.Host):
			http.Error(w, "This host name is not accepted. Use the address that kv ui printed.", http.StatusForbidden)
		case origin != "" && origin != "http://"+r.Host, site != "" && site != "same-origin" && site != "none":
			http.Error(w, "Requests of other sites are not accepted. Type or paste the address that kv ui printed.", http.StatusForbidden)
		case s.useOnce(token):
			http.Redirect(w, r, "/"+s.token+"/", http.StatusSeeOther)
		case !ok || subtle.ConstantTimeCompare([]byte(token), []byte(s.token)) != 1:
			http.Error(w, "This address is not valid, or not any more. Use the one that kv ui printed when it started.", http.StatusForbidden)
		default:
			r = r.Clone(r.Context())
			r.URL.Path, r.URL.RawPath = "/"+path, ""
			next.ServeHTTP(w, r)
		}
	})
}

// useOnce reports whether a token is that of URLForOnce, and makes it invalid.
func (s *Server) useOnce(token string) bool {
	once := s.once.Load()
	return once != nil && subtle.ConstantTimeCompare([]byte(token), []byte(*once)) == 1 && s.once.CompareAndSwap(once, nil)
}
