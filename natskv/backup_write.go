package natskv

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/revkv/kv"
	"github.com/revkv/kv/internal/jsonl"
	"github.com/revkv/kv/natskv/internal/archive"
	"github.com/revkv/kv/store"
)

// WriteBackup writes a bucket to a new directory, from which "nats backup restore stream" restores it on a server from
// 2.15 on. [ImportBackup] reads it too.
//
// Revisions, times, headers, markers and the configuration stay. A server has TTLs in whole seconds, so others are
// rounded up. It also counts more bytes than package kv. If the bucket's MaxBytes or MaxValueSize is too
// small for that, the backup has a greater one. A server rejects values above its max_payload, which is 1 MiB by default.
//
// If the directory has a backup, the error matches [fs.ErrExist]. After an error or a crash it has none.
func WriteBackup(ctx context.Context, b *kv.Bucket, dir string) (err error) {
	defer describe(&err, "back up bucket %q", b.Name())
	config := filepath.Join(dir, backupConfigName)
	if _, err := os.Lstat(config); !errors.Is(err, fs.ErrNotExist) {
		return errors.Join(err, fmt.Errorf("%s: %w", config, fs.ErrExist))
	}
	s, err := openSnapshot(ctx, b)
	if err != nil {
		return err
	}
	defer s.close()
	if err := os.MkdirAll(dir, 0o777); err != nil {
		return err
	}
	file, err := os.OpenFile(filepath.Join(dir, backupStreamName), os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o666)
	if err != nil {
		return err
	}
	defer func() {
		if err != nil {
			err = errors.Join(err, os.Remove(file.Name()))
		}
	}()
	need, err := s.write(file, true)
	if err == nil {
		err = file.Sync()
	}
	if err = errors.Join(err, file.Close()); err != nil {
		return err
	}
	text, err := json.MarshalIndent(s.describe(&need, 0), "", "  ")
	if err != nil {
		return err
	}
	if err := os.WriteFile(config+".tmp", text, 0o666); err != nil {
		return errors.Join(err, os.Remove(config+".tmp"))
	}
	return os.Rename(config+".tmp", config) // last, so an incomplete backup has no configuration
}

// A snapshot is a bucket at one moment.
type snapshot struct {
	config kv.Config
	state  wireState // of the stream; only the last sequence is exact, the rest is from a moment before
	lines  *jsonl.Reader
	close  func()
}

// openSnapshot opens a snapshot of a bucket. The caller closes it.
func openSnapshot(ctx context.Context, b *kv.Bucket) (*snapshot, error) {
	info, err := streamInfo(ctx, b)
	if err != nil {
		return nil, err
	}
	lines, stop := piped(func(w io.Writer) error { return b.Export(ctx, w) })
	s := &snapshot{state: info.State, lines: jsonl.NewReader(lines, kv.MaxValueLength), close: func() { _ = stop() }}
	if s.state.LastSeq, err = s.lines.Header(&s.config); err != nil {
		s.close()
		return nil, err
	}
	s.state.Consumers = 0
	s.state.FirstSeq = max(s.state.FirstSeq, min(s.state.LastSeq, 1)) // 0 only if there never was a message
	return s, nil
}

// write writes the stream of the bucket, and returns what the messages need. Without allTTLs, it leaves out the TTL
// of an entry if that of the bucket ends first.
func (s *snapshot) write(w io.Writer, allTTLs bool) (need needs, err error) {
	stream, err := archive.NewWriter(w, &s.state)
	for err == nil {
		var r store.Record
		if r, err = s.lines.Next(); err == io.EOF {
			return need, stream.Close()
		} else if err == nil {
			e := kv.Entry{Bucket: s.config.Bucket, Key: r.Key, Revision: r.Revision, Created: time.Unix(0, r.Created)}
			e.Operation = kv.Operation(r.Operation.Kind())
			e.Headers, e.Value = r.Split()
			if r.Deadline != 0 && (allTTLs || s.config.TTL == 0 || r.Deadline-r.Created < int64(s.config.TTL)) {
				e.Expires = time.Unix(0, r.Deadline)
			}
			err = stream.Write(need.add(&e))
		}
	}
	return need, err
}

// A streamBackup describes a stream in backup.json and for clients.
type streamBackup struct {
	Config wireConfig `json:"config"`
	State  wireState  `json:"state"`
}

// describe describes the stream. It allows what the messages need, and some more bytes.
func (s *snapshot) describe(need *needs, more uint64) *streamBackup {
	client := clientConfig(&s.config)
	cfg := streamConfig(&client, settingsOf(&s.config))
	if need.ttl {
		cfg.AllowMsgTTL, cfg.Metadata[neededMetadata] = true, "1"
	}
	if cfg.MaxMsgSize > 0 {
		cfg.MaxMsgSize = max(cfg.MaxMsgSize, int32(need.largest))
	}
	if cfg.MaxBytes > 0 {
		cfg.MaxBytes = max(cfg.MaxBytes, int64(need.bytes+more))
	}
	s.state.Msgs, s.state.Bytes = need.messages, need.bytes
	return &streamBackup{newWireConfig(cfg), s.state}
}

// needs are what a server needs for messages that the engine has accepted.
type needs struct {
	messages uint64
	bytes    uint64 // in the files of a server
	largest  int    // headers and value
	ttl      bool   // of single messages
}

// add adds an entry, and returns the message that it is on a server. The entry can lack its value, and expires only if it
// has a TTL of its own.
func (n *needs) add(e *kv.Entry) *archive.Message {
	const record, headerLength = 30, 4
	lines := appendStoredLines(nil, e)
	if ttl := e.Expires.Sub(e.Created); !e.Expires.IsZero() {
		if n.ttl = true; e.Operation == kv.Purge && ttl%time.Second == 0 { // see userMarker
			lines = appendLine(lines, reasonHeader, "MaxAge")
		}
		lines = appendLine(lines, ttlHeader, max((ttl+time.Second-1).Truncate(time.Second), time.Second).String())
	}
	m := &archive.Message{
		Subject: subjectOf(e.Bucket, e.Key), Sequence: e.Revision, Time: e.Created.UnixNano(), Header: wholeHeader(lines), Data: bodyOf(e),
	}
	size := len(m.Header) + max(e.Size, len(m.Data))
	n.messages++
	n.bytes += uint64(record + len(m.Subject) + size)
	if len(m.Header) > 0 {
		n.bytes += headerLength
	}
	n.largest = max(n.largest, size)
	return m
}

// fit reports whether a stream accepts the messages.
func (n *needs) fit(cfg *jetstream.StreamConfig) bool {
	return (!n.ttl || cfg.AllowMsgTTL) && (cfg.MaxMsgSize <= 0 || n.largest <= int(cfg.MaxMsgSize)) &&
		(cfg.MaxBytes <= 0 || n.bytes <= uint64(cfg.MaxBytes))
}
