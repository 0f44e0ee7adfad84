package kvtest

// A Place is an implementation of buckets under test. Do executes an operation and returns the
// result as text:
//
//	put, create, update, revert    the revision: 3
//	apply                          the revisions: 3 4 5
//	get, get-revision              the entry: 3 color=red
//	history, entries, dump, read   the entries, one per line, or "none"
//	keys, buckets                  the names, one per line, or "none"
//	status                         the configuration and the revision count: history=1 values=3
//	everything else                ok
//	an error                       the message of its sentinel: "error: key not found";
//	                               apply names the operation too: "error: operation 1: key exists"
//	an unsupported operation       unsupported
//
// The operations keys and entries list in key order; history, dump and read in revision order.
// Functions such as [EntryLine] and [ErrorAnswer] format answers.
//
// A place must not ignore options that it does not know: see [Op.OnlyOptions].
//
// Do must be safe for concurrent use.
type Place interface {
	Do(op Op) (answer string)
}

// A Skipper is a Place to which some scripts do not apply, for example those that are not in NATS.
type Skipper interface {
	Place
	Skip(s Script) bool
}
