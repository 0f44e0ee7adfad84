package backup

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"math"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/revkv/kv"
	"github.com/revkv/kv/internal/base/subject"
	"github.com/revkv/kv/internal/outer/onserver"
	"github.com/revkv/kv/internal/seam"
	"github.com/revkv/kv/natskv/internal/files/archive"
	"github.com/revkv/kv/natskv/internal/serve/message"
	"github.com/revkv/kv/natskv/internal/streamcfg"
	"github.com/revkv/kv/store"
	"github.com/revkv/kv/store/filestore"
)

// A salvage is the import of the intact part of a stream's directory.
type salvage struct {
	damage  []filestore.Damage
	changes []string          // of the settings, as caveats
	ttl     time.Duration     // of the stream, if each entry carries it instead of the bucket
	purged  map[string]uint64 // the newest purge marker of each key

	assumesName   bool // of the stream, on which all checksums depend
	losesSettings bool
}

var errNameUnknown = errors.New("without the settings, a repair needs the original name of the directory, KV_<bucket>")

// offerSalvage returns the error of importStored, as a [seam.SalvageableError] if that can help.
func offerSalvage(failure error, db *kv.DB, name, dir string) error {
	isRejected := errors.Is(failure, errors.ErrUnsupported) || errors.Is(failure, kv.ErrInvalidImport)
	if !isLost(failure) && !isRejected || !archive.CanList(dir) {
		return failure
	}
	source, err := new(salvage).source(dir)
	if errors.Is(err, errNameUnknown) {
		return fmt.Errorf("%w; %w", failure, err)
	}
	if err != nil || !streamcfg.SubjectsOf(source.stream).CanHoldKeys() { // it is encrypted, or not a bucket
		return failure
	}
	run := func(ctx context.Context, opts seam.ImportOptions) (string, error) {
		b, err := ImportStream(ctx, db, name, source, opts)
		if err != nil {
			return "", err
		}
		return b.Name(), nil
	}
	return &seam.SalvageableError{Err: failure, Salvage: run}
}

func isLost(err error) bool { return archive.IsUnreadable(err) || errors.Is(err, fs.ErrNotExist) }

// source returns the stream in a directory, with settings that a bucket can have.
func (s *salvage) source(dir string) (*Source, error) {
	stream, _, err := readStoredConfig(dir)
	if isLost(err) {
		stream, err = s.recoverConfig(dir)
	}
	if err != nil {
		return nil, err
	}
	if history := stream.MaxMsgsPerSubject; history < 1 || history > jetstream.KeyValueMaxHistory {
		stream.MaxMsgsPerSubject = jetstream.KeyValueMaxHistory
		s.losesSettings = true
		s.notef("max_msgs_per_subject was %d; the history is now %d, the maximum, and older revisions are left out",
			history, stream.MaxMsgsPerSubject)
	}
	source, err := sourceOf(stream)
	if err != nil {
		return nil, err
	}
	if len(stream.Subjects) == 0 { // lost settings can be those of a mirror
		source.Subjects = onserver.AnyBucket
	}
	if s.assumesName { // the settings are lost, and few streams store TTLs that they do not allow
		source.IgnoresTTLs = false
	}
	source.Name = dir
	source.salvage = s
	source.meta, err = json.Marshal(stream)
	return source, err
}

// recoverConfig returns the settings in a corrupt file, or else those that keep the most data.
func (s *salvage) recoverConfig(dir string) (*jetstream.StreamConfig, error) {
	absolute, err := filepath.Abs(dir)
	if err != nil {
		return nil, err
	}
	name := filepath.Base(absolute)
	path := archive.MetaPath(dir)
	meta, isCorrected := archive.SalvageMeta(dir, name)
	stream := new(jetstream.StreamConfig)
	if err := json.Unmarshal(meta, stream); err != nil || !hasCredibleName(stream, name) {
		if !strings.HasPrefix(name, streamcfg.StreamPrefix) {
			return nil, errNameUnknown
		}
		s.assumesName = true
		s.losesSettings = true
		s.damage = append(s.damage, archive.NewDamage(path, 0, "the settings are lost"))
		s.notef("the settings are lost; assumed the name of the stream's directory, a history of %d, no TTL and no limits",
			jetstream.KeyValueMaxHistory)
		return assumedConfig(name), nil
	}
	if isCorrected {
		s.damage = append(s.damage, archive.NewDamage(path, 0, "corrected a flipped bit"))
		return stream, nil
	}
	s.damage = append(s.damage, archive.NewDamage(path, 0, "its checksum does not match"))
	s.notef("kept the settings although their checksum does not match, so check them")
	return stream, nil
}

// hasCredibleName reports whether the directory or the subjects confirm the name of a stream. With
// a wrong name, the checksum of every record would fail.
func hasCredibleName(stream *jetstream.StreamConfig, dirName string) bool {
	all := streamcfg.SubjectsOf(stream).Written() + ">"
	return stream.Name == dirName || slices.Contains(stream.Subjects, all)
}

func assumedConfig(name string) *jetstream.StreamConfig {
	bucket := strings.TrimPrefix(name, streamcfg.StreamPrefix)
	stream := streamcfg.ServerConfig(&kv.Config{Bucket: bucket, History: jetstream.KeyValueMaxHistory})
	stream.Subjects = nil
	return &stream
}

func (s *salvage) notef(format string, args ...any) {
	s.changes = append(s.changes, fmt.Sprintf(format, args...))
}

// prepare takes the damage of the opened files, and finds the purge markers. If a message is exempt
// from the TTL of the bucket, which the engine does not support, it moves that TTL to the other
// entries, as a replica does.
func (s *salvage) prepare(c *conversion) error {
	if s.assumesName && c.messages.Last() == 0 && len(c.messages.Damage()) > 0 {
		return fmt.Errorf("no checksum holds; %w", errNameUnknown)
	}
	s.damage = append(s.damage, c.messages.Damage()...)
	s.purged = map[string]uint64{}
	hasExempt := false
	err := c.messages.Each(func(m *archive.Message) error {
		r, never, _ := c.recordOf(m) // the import reports the error
		hasExempt = hasExempt || never
		if r.Operation.Kind() == store.Purge {
			s.purged[r.Key] = r.Revision
		}
		return nil
	})
	if err != nil || !hasExempt || c.config.TTL == 0 {
		return err
	}
	s.ttl = c.config.TTL
	c.config.TTL = 0
	s.losesSettings = true
	s.notef("removed the bucket's TTL of %v, because some values have \"%s: never\"; the others keep their deadlines",
		s.ttl, message.TTLHeader)
	return nil
}

// adapt gives a record the TTL that prepare has moved. It rejects a record that no bucket can hold.
func (s *salvage) adapt(r *store.Record, neverExpires bool) error {
	if reason := subject.CheckForeignKey(r.Key); reason != "" {
		return fmt.Errorf("invalid key %.40q: %s", r.Key, reason)
	}
	if r.Revision < s.purged[r.Key] {
		return fmt.Errorf("a purge marker of key %q follows", r.Key)
	}
	if s.ttl > 0 && !neverExpires {
		r.Deadline = min(cmp.Or(r.Deadline, math.MaxInt64), r.Created+int64(s.ttl))
	}
	return nil
}
