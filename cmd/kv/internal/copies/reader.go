package copies

import (
	"fmt"
	"time"

	"github.com/revkv/kv/cmd/kv/internal/expiry"
	"github.com/revkv/kv/cmd/kv/internal/moment"
	"github.com/revkv/kv/cmd/kv/internal/task"
	"github.com/revkv/kv/store"
	"github.com/revkv/kv/store/filestore"
)

// A Reader reads copies for one command, and prints what the user must know about them. Set its
// fields before a copy is opened.
type Reader struct {
	Point           *moment.Moment // of a repository; nil for the newest
	IgnoreTTL       bool           // --ignore-ttl
	OffersIgnoreTTL bool           // the command has that flag

	// Wants selects the keys that the command reads, or is nil for all. Reads of the past need all,
	// because they take a missing revision for a trimmed one.
	Wants func(key string) bool
	// WantsForeign means that the pattern is valid only in a bucket that has some key of another
	// client.
	WantsForeign bool

	// Collect receives the records in the files of a server, which then stay out of the bucket. It
	// can be nil.
	Collect func(r *store.Record, ttl time.Duration)

	// OnUnreadable receives the error of a bucket that is left out. If it is nil, the command fails.
	OnUnreadable func(error)

	// OnDamage receives the corruption in the store of a server, which is then skipped. If it is nil,
	// a corrupt stream is unreadable.
	OnDamage func(filestore.Damage)

	// OnExpired gets each key whose newest value has expired in a backup that is mounted, unless it is nil.
	OnExpired func(key string)

	// MovesSettings means that the command copies the settings of a bucket, so lost ones are reported.
	MovesSettings bool

	task     *task.Task
	target   Target
	verified expiry.Earliest // see Verifying
	notes    []string        // see Notef

	wholeStore string // the store of a server, if the command reads all its buckets
}

// A Target is the directory or server of the command, as far as messages depend on it.
type Target interface {
	// OnServer reports whether it is a server.
	OnServer() bool
	// CommandLine returns a command line that applies to it.
	CommandLine(words ...string) string
}

// NewReader returns a reader of all keys, whose temporary files last until the end of t.
func NewReader(t *task.Task, to Target) *Reader { return &Reader{task: t, target: to} }

// Notes returns what Notef has printed.
func (r *Reader) Notes() []string { return r.notes }

// Notef prints what a reader must know about a copy, and keeps it for the page.
func (r *Reader) Notef(format string, args ...any) {
	note := fmt.Sprintf(format, args...)
	r.notes = append(r.notes, note)
	r.task.UI.Remarkf("%s", note)
}

// WantsKey applies Wants.
func (r *Reader) WantsKey(key string) bool { return r.Wants == nil || r.Wants(key) }

// leaveOut passes the error of some buckets to OnUnreadable. Without that, it returns the error.
func (r *Reader) leaveOut(err error) error {
	if err == nil || r.OnUnreadable == nil {
		return err
	}
	r.OnUnreadable(err)
	return nil
}

// UnpacksSelection reports whether only the selected keys of a copy are unpacked. The backup of a
// server is unpacked whole, so it shows what its import would create.
func (r *Reader) UnpacksSelection(name string) bool {
	return KindOf(name) == ServerStore && !r.WantsForeign
}
