// Package bucketinfo prints the status of a bucket, for info and the commands that create or edit
// one.
package bucketinfo

import (
	"maps"
	"slices"
	"time"

	humanize "github.com/dustin/go-humanize"

	"github.com/revkv/kv"
	"github.com/revkv/kv/cmd/kv/internal/backend"
	"github.com/revkv/kv/cmd/kv/internal/cli"
	"github.com/revkv/kv/cmd/kv/internal/copies"
	"github.com/revkv/kv/cmd/kv/internal/ui"
)

// Show prints the status of a bucket, as text or with --json.
func Show(env *cli.Env, b backend.Bucket) error { return ShowAt(env, b, env.Where()) }

// ShowAt is Show for a bucket in a given directory or on a given server.
func ShowAt(env *cli.Env, b backend.Bucket, where string) error { return show(env, b, where, nil) }

// ShowWithEncryption is Show, and also says whether the files of the bucket are encrypted.
func ShowWithEncryption(env *cli.Env, b backend.Bucket) error {
	if kind := env.DirKind(); env.OnServer() || kind != copies.Database && !kind.IsOwnBackup() {
		return Show(env, b)
	}
	encryption, err := env.Copies.EncryptionOf(env.Where())
	if err != nil {
		return err
	}
	return show(env, b, env.Where(), &encryption)
}

func show(env *cli.Env, b backend.Bucket, where string, encryption *copies.Encryption) error {
	st, err := b.Status(env.Ctx)
	if err != nil {
		return err
	}
	replica, err := b.Replica(env.Ctx)
	if err != nil {
		return err
	}
	if env.JSON {
		return env.UI.JSON(struct {
			Info
			Encryption *copies.Encryption `json:"encryption,omitempty"`
		}{Of(st, replica), encryption})
	}
	const names = len("  Maximum Bucket Size")
	row := func(name string, value any) { env.UI.Printf("%*s: %v\n", names, name, value) }
	cfg := st.Config
	env.UI.Printf("Information for Key-Value Store Bucket %s created %s\n\n", cfg.Bucket, ui.TimeOr("at an unknown time", st.Created))
	if b.Place().OnServer {
		row("Server", where)
	} else {
		row("Directory", where)
	}
	if encryption != nil {
		row("Encryption", encryption)
	}
	if replica != nil {
		row("Replica", "read-only copy of a bucket on a server")
		row("Last Synced", syncedText(replica))
	}
	if cfg.Description != "" {
		row("Description", env.UI.Wrap(cfg.Description, names+len(": ")))
	}
	if replicas := b.Place().Replicas; replicas > 1 {
		row("Replicas", replicas)
	}
	row("History Kept", cfg.History)
	row("Values Stored", humanize.Comma(int64(st.Values)))
	row("Bucket Size", ui.Size(st.Bytes))
	row("Size on Disk", ui.Size(st.DiskSize))
	if cfg.Compression {
		row("Compression", "S2")
	}
	row("Maximum Bucket Size", ui.Size(cfg.MaxBytes))
	if cfg.Evict {
		row("When Full", "evicts the oldest revisions")
	}
	row("Maximum Value Size", ui.Size(int64(cfg.MaxValueSize)))
	if cfg.TTL > 0 {
		row("Maximum Age", cfg.TTL)
	} else {
		row("Maximum Age", "unlimited")
	}
	if cfg.LimitMarkerTTL > 0 {
		row("Limit Marker TTL", cfg.LimitMarkerTTL)
	}
	if cfg.DeleteMarkerTTL > 0 {
		row("Delete Marker TTL", cfg.DeleteMarkerTTL)
	}
	for _, name := range slices.Sorted(maps.Keys(cfg.Metadata)) {
		row("Metadata "+name, cfg.Metadata[name])
	}
	return nil
}

// syncedText returns when a replica was last current, and its age.
func syncedText(r *backend.ReplicaStatus) string {
	if r.LastSynced.IsZero() {
		return "unknown"
	}
	return ui.Time(r.LastSynced) + " (" + humanize.Time(r.LastSynced) + ")"
}

// An Info is the --json form of the status of a bucket.
type Info struct {
	Config   kv.Config `json:"config"`
	Created  time.Time `json:"created,omitzero"`
	Updated  time.Time `json:"updated,omitzero"`
	Keys     int       `json:"keys"`
	Markers  int       `json:"markers"`
	Values   int       `json:"values"` // revisions, markers included
	Bytes    int64     `json:"bytes"`  // of keys and values
	DiskSize int64     `json:"disk_size"`
	Oldest   uint64    `json:"oldest"`
	Newest   uint64    `json:"newest"`

	Replica *backend.ReplicaStatus `json:"replica,omitempty"` // nil for an ordinary bucket
}

// Of converts a status. The replica is nil for an ordinary bucket.
func Of(st kv.Status, replica *backend.ReplicaStatus) Info {
	return Info{
		Config: st.Config, Created: st.Created, Updated: st.NewestCreated, Keys: st.Keys, Markers: st.Markers,
		Values: st.Values, Bytes: st.Bytes, DiskSize: st.DiskSize, Oldest: st.Oldest, Newest: st.Newest,
		Replica: replica,
	}
}
