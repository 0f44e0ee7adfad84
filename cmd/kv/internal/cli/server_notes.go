package cli

import (
	"cmp"
	"fmt"
	"time"

	"github.com/revkv/kv/cmd/kv/internal/backend"
)

// SuggestedMarkerTTL is the marker TTL that messages recommend. It is the shortest one, because a
// server raises the TTLs of keys to it.
const SuggestedMarkerTTL = "1s"

// ExplainTTL says why a server applies another TTL than the requested one.
func (env *Env) ExplainTTL(requested, effective time.Duration) string {
	requested = requested.Round(time.Millisecond)
	if effective < requested {
		return fmt.Sprintf("the server lowers the TTL from %v to %v, because it counts whole seconds", requested, effective)
	}
	return fmt.Sprintf("the server raises the TTL from %v to %v, the marker TTL of the bucket. To allow shorter TTLs: %s",
		requested, effective, env.CommandLine([]string{"edit", cmp.Or(env.Bucket, "<bucket>")}, "--marker-ttl", SuggestedMarkerTTL))
}

// NoteChangedWrites tells the user if a server has treated a write to b differently than a
// directory.
func (env *Env) NoteChangedWrites(b backend.Bucket) {
	adjusted := b.Adjustments()
	if change := adjusted.TTL; change != nil {
		env.UI.Remarkf("Note: %s", env.ExplainTTL(change.Requested, change.Effective))
	}
	if adjusted.History != "" {
		env.UI.Remarkf("Note: %s", adjusted.History)
	}
	for _, name := range adjusted.Omitted {
		env.UI.Remarkf("Note: the header %s is left out, because the server would act on it again", name)
	}
}
