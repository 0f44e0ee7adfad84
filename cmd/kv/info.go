package main

import (
	"maps"
	"slices"
	"time"

	"github.com/dustin/go-humanize"

	"github.com/revkv/kv"
	"github.com/revkv/kv/cmd/kv/internal/backend"
	"github.com/revkv/kv/cmd/kv/internal/ui"
)

func (a *app) info(c *command) {
	c.Use = "info <bucket>"
	c.Aliases = []string{"view", "status"}
	c.Short = "Show the configuration and the size of a bucket"
	c.Example = "  kv info Bucket1"
	c.readOnly = true
	c.addFlags("json")
	c.run = func([]string) error {
		return a.read(func(b backend.Bucket) error { return a.showInfo(b) })
	}
}

func (a *app) showInfo(b backend.Bucket) error { return a.showInfoAt(b, a.where()) }

// showInfoAt is showInfo for a bucket in a given directory or on a given server.
func (a *app) showInfoAt(b backend.Bucket, where string) error {
	st, err := b.Status(a.ctx)
	if err != nil {
		return err
	}
	replica, err := b.Replica(a.ctx)
	if err != nil {
		return err
	}
	if a.json {
		return a.ui.JSON(infoOf(st, replica))
	}
	const names = len("  Maximum Bucket Size")
	row := func(name string, value any) { a.ui.Printf("%*s: %v\n", names, name, value) }
	cfg := st.Config
	a.ui.Printf("Information for Key-Value Store Bucket %s created %s\n\n", cfg.Bucket, timeOr("at an unknown time", st.Created))
	if _, onServer := b.(*backend.Remote); onServer {
		row("Server", where)
	} else {
		row("Directory", where)
	}
	if replica != nil {
		row("Replica", "read-only copy of a bucket on a server")
		row("Last Synced", syncedText(replica))
	}
	if cfg.Description != "" {
		row("Description", a.ui.Wrap(cfg.Description, names+len(": ")))
	}
	if remote, ok := b.(*backend.Remote); ok && remote.ClusterReplicas() > 1 {
		row("Replicas", remote.ClusterReplicas())
	}
	row("History Kept", cfg.History)
	row("Values Stored", humanize.Comma(int64(st.Values)))
	row("Bucket Size", sizeText(st.Bytes))
	row("Size on Disk", sizeText(st.DiskSize))
	if cfg.Compression {
		row("Compression", "S2")
	}
	row("Maximum Bucket Size", sizeText(cfg.MaxBytes))
	if cfg.Evict {
		row("When Full", "evicts the oldest revisions")
	}
	row("Maximum Value Size", sizeText(int64(cfg.MaxValueSize)))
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

// ageText returns a short form of syncedText for a table, or "" for an ordinary bucket.
func ageText(r *backend.ReplicaStatus) string {
	switch {
	case r == nil:
		return ""
	case r.LastSynced.IsZero():
		return "age unknown"
	}
	return "synced " + humanize.Time(r.LastSynced)
}

func sizeText(bytes int64) string {
	if bytes < 0 {
		return "unlimited"
	}
	return humanize.IBytes(uint64(bytes))
}

func timeOr(missing string, t time.Time) string {
	if t.IsZero() {
		return missing
	}
	return ui.Time(t)
}

// A bucketInfo is the --json form of the status of a bucket.
type bucketInfo struct {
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

func infoOf(st kv.Status, replica *backend.ReplicaStatus) bucketInfo {
	return bucketInfo{
		Config: st.Config, Created: st.Created, Updated: st.NewestCreated, Keys: st.Keys, Markers: st.Markers,
		Values: st.Values, Bytes: st.Bytes, DiskSize: st.DiskSize, Oldest: st.Oldest, Newest: st.Newest,
		Replica: replica,
	}
}
