// Package kvhttp serves a bucket over HTTP, with conditional requests and server-sent events.
//
//	settings := http.StripPrefix("/settings", &kvhttp.Handler{Bucket: b})
//
// An [http.ServeMux] in front of the handler redirects the key a//b to a/b, unless the client
// escapes the slashes. The example passes requests to the handler before the mux sees them.
//
// The routes, relative to the handler:
//
//	GET /                  all entries as JSON, in the format of package kvjson
//	GET /?prefix=eu.&after=eu.7&limit=100
//	GET /                  with Accept: text/event-stream: the entries, then each change
//	GET /color             the value
//	GET /color?revision=7  the value of the key at an earlier revision of the bucket
//	GET /color?history     the revisions of the key as JSON
//	PUT /color             write a value
//	DELETE /color          delete the key
//	POST /color?undo       undo the change that If-Match names
//
// A read ignores a parameter that would only narrow its result, such as the limit of a history.
// Other misplaced parameters are rejected with status 400.
//
// The handler does not authenticate clients. Wrap it in the authentication of your program.
// [Handler.ReadOnly] and [Handler.BeforeWrite] restrict writes.
//
// # Conditional requests
//
// Responses about a key carry an ETag. With If-Match, a write succeeds only if the key is still at
// that revision. "If-Match: *" requires a value, and "If-None-Match: *" requires that there is
// none. Otherwise the status is 412, with the ETag of the newest revision. If-Unmodified-Since,
// If-Modified-Since, Range and If-Range follow RFC 9110. [Status] lists the other errors.
//
// # Events
//
// A browser follows the bucket with an EventSource. The data of each event is an entry as JSON,
// and its ID is the ETag of the entry without the quotes. The event "ready" follows the initial
// entries. A browser that reconnects resumes after its last event. If that would skip a change,
// for example after a restore, it receives the event "reset" and then all entries.
//
// The page docs/http.md in the repository is the full reference.
package kvhttp
