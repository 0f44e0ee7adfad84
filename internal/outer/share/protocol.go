package share

import (
	"fmt"
	"time"

	"github.com/revkv/kv"
	"github.com/revkv/kv/internal/engine/shred"
)

// The subjects of the messages of a call.
const (
	CallSubject   = "$SHARE.CALL"   // begins a call
	DataSubject   = "$SHARE.DATA"   // continues its stream
	CancelSubject = "$SHARE.CANCEL" // cancels its context
)

// ErrStopped means that the holder has stopped before it carried out a call.
var ErrStopped = fmt.Errorf("%w: the program that shares the directory has stopped", kv.ErrNotWritten)

// The methods are those of kv.DB and kv.Bucket.
const (
	methodApply        = "Apply"
	methodPurgeDeletes = "PurgeDeletes"
	methodCompact      = "Compact"
	methodShred        = "ShredPatterns"
	methodInherit      = "InheritShreds"
	methodCreateBucket = "CreateBucket"
	methodUpdateBucket = "UpdateBucket"
	methodDeleteBucket = "DeleteBucket"
	methodImport       = "Import"
)

// A request is the first value in the stream of a call. With Apply, a seam.Op follows for each
// operation. With Import, chunks follow.
type request struct {
	Method string
	Bucket string

	Identity  *Identity     // Apply, PurgeDeletes, Compact, Shred, InheritShreds: of the bucket that the client has read, or nil
	Ops       int           // Apply: the number of operations
	MarkerAge time.Duration // PurgeDeletes
	Patterns  []string      // Shred
	Marks     shred.Marks   // InheritShreds
	Pattern   string        // Compact: unless it is "", only these keys matter, but earlier releases compact all
	Prefix    string        // Compact: narrows Pattern
	Config    kv.Config     // CreateBucket, UpdateBucket
	Base      kv.Config     // UpdateBucket: what the client has edited to get Config
}

// A chunk is the result of one read of an export.
type chunk struct {
	Data []byte
	EOF  bool
	Err  *failure
}

// A response is the result of a call.
type response struct {
	Revision uint64   // Apply: that of the first operation
	Replaced []string // Apply: the headers of the operations that the check has replaced
	Backups  int      // Shred: the number of backups that have saved it
	Bucket   string   // Import: the name of the new bucket
	Err      *failure
}
