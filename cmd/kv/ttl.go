package main

import (
	"cmp"
	"fmt"
	"time"

	"github.com/revkv/kv/cmd/kv/internal/backend"
)

// suggestedMarkerTTL is the marker TTL that messages recommend. It is the shortest one, because a
// server raises the TTLs of keys to it.
const suggestedMarkerTTL = "1s"

// explainTTL says why a server applies another TTL than the requested one.
func (a *app) explainTTL(requested, effective time.Duration) string {
	requested = requested.Round(time.Millisecond)
	if effective < requested {
		return fmt.Sprintf("the server lowers the TTL from %v to %v, because it counts whole seconds", requested, effective)
	}
	return fmt.Sprintf("the server raises the TTL from %v to %v, the marker TTL of the bucket. To allow shorter TTLs: %s",
		requested, effective, a.command("edit", cmp.Or(a.bucket, "<bucket>"), "--marker-ttl", suggestedMarkerTTL))
}

// noteChangedWrites tells the user if a server has treated a write to b differently than a directory.
func (a *app) noteChangedWrites(b backend.Bucket) {
	remote, ok := b.(*backend.Remote)
	if !ok {
		return
	}
	if change := remote.ChangedTTL(); change != nil {
		a.ui.Remarkf("Note: %s", a.explainTTL(change.Requested, change.Effective))
	}
	if note := remote.HistoryNote(); note != "" {
		a.ui.Remarkf("Note: %s", note)
	}
	for _, name := range remote.OmittedHeaders() {
		a.ui.Remarkf("Note: the header %s is left out, because the server would act on it again", name)
	}
}
