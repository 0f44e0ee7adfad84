package kvhttp

import (
	"context"
	"net/http"
	"runtime"
	"sync"
	"weak"
)

// shutdowns maps a weak pointer to each http.Server to a context that its Shutdown cancels.
//
// A server never releases a function of RegisterOnShutdown, so all handlers share one: a program
// may create a handler for each request. An entry is removed when its server is garbage.
var shutdowns sync.Map

// shutdownContext returns a context that is cancelled when the server of r shuts down. Shutdown
// does not cancel requests, so it would wait for a stream forever.
func shutdownContext(r *http.Request) context.Context {
	server, ok := r.Context().Value(http.ServerContextKey).(*http.Server)
	if !ok {
		return context.Background()
	}
	key := weak.Make(server)
	ctx, cancel := context.WithCancel(context.Background())
	if existing, ok := shutdowns.LoadOrStore(key, ctx); ok {
		cancel()
		return existing.(context.Context)
	}
	server.RegisterOnShutdown(cancel)
	runtime.AddCleanup(server, shutdowns.Delete, any(key))
	return ctx
}
