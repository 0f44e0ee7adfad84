package natskv

import (
	"fmt"
	"io"
	"sync"

	"github.com/revkv/kv"
	"github.com/revkv/kv/internal/share"
	"github.com/revkv/kv/natskv/internal/label"
	"github.com/revkv/kv/natskv/internal/server"
)

// Share lets the kv command and its page write to the directory of a database while the program has
// it open, for example to roll back a mistake. It needs no port and no credentials.
//
//	shared, err := natskv.Share(db)
//	...
//	defer shared.Close()
//
// The program carries out each write as if it had made it itself, with its sync policy, so its
// watchers see the change. The results are those of a directory: no rule or limit of NATS applies.
//
// Share listens on a Unix socket in the directory. Only users who may write the directory can
// connect: its owner, root, and with [kv.GroupAccess] its group. The socket takes these permissions
// at the time of the call. It also works between containers that mount the directory, but not
// between machines.
//
// Closing the result or the database stops sharing and removes the socket. Close interrupts the
// commands in progress, and waits for their writes that have reached the log.
//
// If the database is not in a directory, the error matches [errors.ErrUnsupported]. If it is
// read-only, the error matches [kv.ErrReadOnly], and if it is shared already, [fs.ErrExist]. Share
// also fails on file systems without sockets or permissions. The database stays usable after an error.
func Share(db *kv.DB) (io.Closer, error) {
	const op = "share"
	if db == nil {
		return nil, &kv.OptionError{Op: op, Option: "db", Reason: "is nil"}
	}
	l, err := share.Listen(db)
	if err != nil {
		return nil, fmt.Errorf("natskv: %s: %w", op, err)
	}
	s := &sharing{stop: sync.OnceValue(server.NewSharing(db, l).Close)}
	s.unregister = db.BeforeClose(func() { _ = s.stop() }) // Close returns the error
	return s, nil
}

// sharing is the result of Share.
type sharing struct {
	label.Of[sharing]
	stop       func() error
	unregister func() bool
}

func (s *sharing) Close() error {
	defer s.unregister() // a concurrent DB.Close waits for stop too
	return s.stop()
}
