package rollback

import (
	"github.com/revkv/kv"
	"github.com/revkv/kv/cmd/kv/internal/backend"
)

// CopiedHeaders returns the sorted names of the headers that a rollback would copy from the
// restored revisions. It omits the headers of the NATS protocol, and those in given, which the user
// has set with --header and which replace copied ones.
//
// The preview names these headers because they can mislead: a copied Author header attributes the
// rollback to the author of the earlier value.
func CopiedHeaders(changes []kv.Change, given map[string][]string) []string {
	trial := backend.Stamp{Given: given}
	for i := range changes {
		if before := &changes[i].Before; before.Operation == kv.Put {
			trial.Copy(before.Headers)
		}
	}
	return trial.Names()
}
