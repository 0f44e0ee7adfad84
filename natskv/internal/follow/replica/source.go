package replica

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/revkv/kv"
	"github.com/revkv/kv/internal/base/subject"
	"github.com/revkv/kv/internal/outer/onserver"
	"github.com/revkv/kv/natskv/internal/files/archive"
	"github.com/revkv/kv/natskv/internal/jserr"
	"github.com/revkv/kv/natskv/internal/serve/broker"
	"github.com/revkv/kv/natskv/internal/serve/message"
	"github.com/revkv/kv/natskv/internal/streamcfg"
	"github.com/revkv/kv/store"
)

// A source identifies what a local bucket replicates. It is stored with the local bucket, as JSON.
type source struct {
	Bucket   string   `json:"bucket,omitempty"` // on the server, if the local bucket has another name
	Identity          // of the stream; only a hint, see resume.go
	Only     []string `json:"only,omitempty"`

	// TTL is the bucket's TTL if some messages are exempt from it. The engine has no such
	// exemption, so the local bucket then has no TTL, and each other entry carries this one.
	TTL *time.Duration `json:"ttl,omitempty"`
}

// config returns the configuration of the local bucket for a stream.
func (s *source) config(stream *jetstream.StreamConfig, o *Options) (kv.Config, error) {
	if o.Owner != nil {
		return o.Owner.Config(stream)
	}
	cfg, err := streamcfg.RestoredConfig(stream)
	if o.AsDatabase {
		cfg = onserver.Decode(cfg)
	}
	if ttl, err := time.ParseDuration(stream.Metadata[onserver.ServedDeleteTTLKey]); err == nil {
		cfg.DeleteMarkerTTL = max(ttl, 0)
	}
	cfg.Bucket = o.LocalName
	if s.TTL != nil {
		cfg.TTL = 0
	}
	if o.ForBackup && err == nil {
		streamcfg.RecordOriginal(&cfg, stream)
	}
	return cfg, err
}

// A layout maps the subjects of a stream to the keys of a replica.
type layout struct {
	prefix  string   // see onserver.Subjects.Stored
	filters []string // for consumers; nil for all subjects
	partial bool     // the filters exclude some messages of the stream

	ignoredTTLs uint64 // see onserver.Traits.IgnoredTTLs
}

// layoutOf returns the layout of a replica of the keys that match only, or of all keys.
func layoutOf(stream *jetstream.StreamConfig, only []string) (layout, error) {
	if _, err := streamcfg.RestoredConfig(stream); err != nil {
		return layout{}, err
	}
	prefix := streamcfg.SubjectsOf(stream).Stored()
	if stream.Mirror == nil {
		filters := withPrefix(prefix, streamcfg.OrAll(only))
		return layout{prefix: prefix, filters: filters, partial: !slices.Equal(filters, stream.Subjects)}, nil
	}
	if err := checkMirror(stream); err != nil {
		return layout{}, err
	}
	// A full replica has no filter, so that an unexpected subject is an error and not a missing key.
	return layout{prefix: prefix, filters: withPrefix(prefix, only), partial: only != nil}, nil
}

func withPrefix(prefix string, patterns []string) (subjects []string) {
	for _, pattern := range patterns {
		subjects = append(subjects, prefix+pattern)
	}
	return subjects
}

// checkMirror rejects a mirror whose keys differ from those that clients write. Subject transforms
// may select keys and change the bucket's name.
func checkMirror(stream *jetstream.StreamConfig) error {
	what := fmt.Sprintf("replica of the mirror %q", stream.Name)
	if !strings.HasPrefix(stream.Mirror.Name, streamcfg.StreamPrefix) {
		return jserr.Unsupported(what, fmt.Sprintf("its origin %q is not a key-value bucket", stream.Mirror.Name))
	}
	for _, t := range stream.Mirror.SubjectTransforms {
		if t.Destination == "" || t.Destination == t.Source {
			continue
		}
		from, wasKey := onserver.CutKey(t.Source, onserver.AnyBucket)
		to, isKey := onserver.CutKey(t.Destination, onserver.AnyBucket)
		if !wasKey || !isKey || from != to {
			return jserr.Unsupported(what, fmt.Sprintf("the subject transform from %q to %q changes keys", t.Source, t.Destination))
		}
	}
	return nil
}

// A record is a message of the stream as a revision of the local bucket.
type record struct {
	store.Record
	neverExpires bool // it has the header "Nats-TTL: never"
	unstorable   bool // the engine rejects its key, such as the literal subject "a.*"
}

// recordOf converts a delivered message.
func (l *layout) recordOf(d *delivery, src *source) (record, error) {
	stored := archive.Message{Subject: d.msg.Subject, Sequence: d.revision, Time: d.created, Data: d.msg.Data}
	if d.revision <= l.ignoredTTLs {
		onserver.Header(d.msg.Header).IgnoreTTL()
	}
	r, never, err := message.RecordOf(l.prefix, &stored, broker.Headers(d.msg.Header))
	if err != nil {
		return record{}, err
	}
	if !never && src.TTL != nil && *src.TTL > 0 {
		r.Deadline = min(cmp.Or(r.Deadline, math.MaxInt64), r.Created+int64(*src.TTL))
	}
	unstorable := r.Operation&store.ForeignKey != 0 && subject.CheckForeignKey(r.Key) != ""
	return record{Record: r, neverExpires: never, unstorable: unstorable}, nil
}
