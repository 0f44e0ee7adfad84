package rollback

import (
	"github.com/revkv/kv"
	"github.com/revkv/kv/cmd/kv/internal/backend"
)

// CopiedHeaders returns the names of the headers that reverting changes would copy from earlier
// revisions, if the user has given some to all writes.
func CopiedHeaders(changes []kv.Change, given map[string][]string) []string {
	trial := backend.Stamp{Given: given}
	for i := range changes {
		if before := &changes[i].Before; before.Operation == kv.Put {
			trial.Copy(before.Headers)
		}
	}
	return trial.Copied(nil)
}
