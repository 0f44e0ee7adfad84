package natskv

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"sync"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/revkv/kv"
	"github.com/revkv/kv/internal/jsonl"
	"github.com/revkv/kv/internal/subject"
	"github.com/revkv/kv/natskv/internal/archive"
	"github.com/revkv/kv/natskv/internal/broker"
	"github.com/revkv/kv/store"
)

// Names of the files of a backup. They say nothing about the format of the stream: see package archive.
const (
	backupConfigName = "backup.json"
	backupStreamName = "stream.arc.s2"
	olderStreamName  = "stream.tar.s2"
)

// ImportBackup creates a bucket from a backup: a directory that "nats backup stream" or [WriteBackup] has written. It
// needs no server. An empty name means the name that the bucket had.
//
// Backups of servers from 2.15 and of older ones are supported. Revisions, times, TTLs, headers, markers and the
// configuration stay. What needs a server is left out: replicas, mirrors, sources and consumers.
// Entries that have expired since then are treated as in [kv.DB.Import].
//
// After an error there is no bucket. If a file is damaged, the error matches [kv.ErrCorrupt], and names the file and the
// offset in the uncompressed data. If the stream is not a bucket, or is encrypted, it is an [*UnsupportedError]. If the database
// has a bucket of that name, it matches [kv.ErrBucketExists].
func ImportBackup(ctx context.Context, db *kv.DB, name, dir string) (_ *kv.Bucket, err error) {
	defer describe(&err, "import backup")
	file := filepath.Join(dir, backupConfigName)
	text, err := os.ReadFile(file)
	if err != nil {
		return nil, err
	}
	var c struct{ Config jetstream.StreamConfig }
	if err := json.Unmarshal(text, &c); err != nil {
		return nil, &store.CorruptError{File: file, Reason: "expected the configuration of a stream: " + err.Error()}
	}
	cfg, err := restoredConfig(&c.Config)
	if err != nil {
		return nil, err
	}
	stream, err := os.Open(filepath.Join(dir, backupStreamName))
	if errors.Is(err, fs.ErrNotExist) {
		stream, err = os.Open(filepath.Join(dir, olderStreamName))
	}
	if err != nil {
		return nil, err
	}
	defer stream.Close() // it was only read
	return importStream(ctx, db, name, &streamSource{cfg, subjectsOf(&c.Config), stream.Name(), stream})
}

// restoredConfig returns the configuration of a bucket whose stream was backed up.
func restoredConfig(s *jetstream.StreamConfig) (kv.Config, error) {
	c, err := keyValueConfig(s)
	if err != nil {
		return kv.Config{}, unsupported(fmt.Sprintf("stream %q", s.Name), "it is not a key-value bucket")
	}
	if c.RePublish != nil && checkRepublish(c.Bucket, withSource(c.RePublish)) != nil {
		c.RePublish = nil
	}
	return engineConfig(kv.Config{}, c, settingsFrom(s)), nil
}

// subjectsOf returns what the subjects of a bucket's stream begin with. Those of a mirror belong to the original.
func subjectsOf(s *jetstream.StreamConfig) string {
	name := s.Name
	if s.Mirror != nil {
		name = s.Mirror.Name
	}
	return subjectOf(strings.TrimPrefix(name, streamPrefix), "")
}

// A streamSource is the backup of a bucket's stream.
type streamSource struct {
	config   kv.Config
	subjects string // what they begin with
	name     string // of the file, for errors
	file     io.ReadSeeker
}

// importStream creates a bucket.
func importStream(ctx context.Context, db *kv.DB, name string, s *streamSource) (*kv.Bucket, error) {
	lines, stop := piped(s.export)
	b, err := db.ImportAs(ctx, cmp.Or(name, s.config.Bucket), lines)
	switch damaged := stop(); {
	case err == nil:
		databaseOf(db).republish(b)
	case errors.Is(damaged, archive.ErrEncrypted), errors.Is(damaged, archive.ErrCompressed):
		err = unsupported("backup", damaged.Error())
	case damaged != nil && !errors.Is(damaged, io.ErrClosedPipe):
		err = damaged
	}
	return b, err
}

// piped returns a reader of the output of write. stop ends write, and returns its error.
func piped(write func(io.Writer) error) (output io.Reader, stop func() error) {
	r, w := io.Pipe()
	done := make(chan error, 1)
	go func() {
		err := write(w)
		_ = w.CloseWithError(err) // it never fails
		done <- err
	}()
	return r, sync.OnceValue(func() error { return cmp.Or(r.Close(), <-done) })
}

// export writes the bucket as lines of JSON, which kv.DB.Import reads.
func (s *streamSource) export(w io.Writer) error {
	stream, err := archive.Open(s.name, s.file)
	if err != nil {
		return err
	}
	lines := jsonl.NewWriter(w)
	if err := lines.Header(s.config, stream.Last(), true); err != nil {
		return err
	}
	created := int64(0)
	err = stream.Each(func(m *archive.Message) error {
		r, never, err := recordOf(s.subjects, m, broker.ParseHeaders(m.Header))
		if never && s.config.TTL > 0 {
			err = unsupported(ttlHeader+": never", "the TTL of the bucket applies to every entry")
		}
		if err != nil {
			return fmt.Errorf("%s: message %d: %w", s.name, m.Sequence, err)
		}
		r.Created = max(r.Created, created) // the clock of a server can be set back
		created = r.Created
		return lines.Record(r)
	})
	if err != nil {
		return err
	}
	return lines.Close()
}

// recordOf returns the revision that a message of a server with these headers is, and whether it is exempt from the TTL
// of the bucket. The subjects of the bucket begin with a prefix.
func recordOf(prefix string, m *archive.Message, headers broker.Headers) (r store.Record, never bool, err error) {
	key, ok := strings.CutPrefix(m.Subject, prefix)
	if !ok {
		return r, false, unsupported(fmt.Sprintf("subject %q", m.Subject), fmt.Sprintf("those of the bucket begin with %q", prefix))
	}
	w, hasReason := message{write: write{value: m.Data}}, headers[reasonHeader] != nil
	w.parse(headers) // the server has accepted them, so w.err does not count
	r = store.Record{Revision: m.Sequence, Operation: store.Operation(w.operation), Key: key, Created: m.Time}
	if w.operation == kv.Put {
		r.Value = m.Data
	}
	r.SetHeaders(w.headers)
	if subject.CheckKey(key) != "" {
		r.Operation |= store.ForeignKey
	}
	if w.ttl > 0 {
		if w.operation == kv.Purge && !hasReason {
			w.ttl -= userMarker
		}
		r.Deadline = m.Time + int64(w.ttl)
	}
	return r, w.never, nil
}
