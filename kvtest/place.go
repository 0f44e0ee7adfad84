package kvtest

// A Place is an implementation of buckets under test. Do executes an operation and returns the
// result as text:
//
//	put, create, update, revert    the revision: 3
//	apply                          the revisions: 3 4 5
//	get, get-revision              the entry: 3 color=red
//	history, entries, dump, read   the entries, one on each line, or "none"
//	keys, buckets                  the names, one on each line, or "none"
//	status                         the configuration and the number of revisions: history=1 values=3
//	everything else                ok
//	an error                       the text of the error in package kv: "error: key not found";
//	                               apply names the operation too: "error: operation 1: key exists"
//	an unsupported operation       unsupported
//
// The order of keys is ascending, and that of entries is the order of revisions; entries are in the
// order of keys. Functions such as [EntryLine] and [ErrorAnswer] write answers.
//
// A place must not ignore options that it does not know: see [Op.OnlyOptions].
//
// Several goroutines may call Do at the same time.
type Place interface {
	Do(op Op) (answer string)
}

// A Skipper is a Place to which some scripts do not apply, for example those that are not in NATS.
type Skipper interface {
	Place
	Skip(s Script) bool
}
