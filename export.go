package kv

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"iter"

	"github.com/revkv/kv/internal/jsonl"
	"github.com/revkv/kv/internal/mvcc"
)

// Export writes the bucket with its history to w as lines of JSON, which [DB.Import] reads. People
// and scripts can read and edit them:
//
//	{"format":"revkv-export","version":1,"config":{"bucket":"settings","history":3,"max_value_size":-1,"max_bytes":-1},"newest":9}
//	{"revision":4,"key":"color","operation":"PUT","created":"2026-01-02T15:04:05.123456789Z","value":"blue"}
//	{"revision":6,"key":"lease","operation":"PUT","created":"2026-01-02T15:04:06Z","deadline":"2099-12-31T00:00:00Z","base64":"/wA="}
//	{"revision":7,"key":"size","operation":"DELETE","created":"2026-01-02T15:04:07.5Z"}
//	{"records":3}
//
// The first line has the configuration with defaults filled in and durations in nanoseconds. It also
// has the newest revision ever written: an import continues the numbering there. Each kept revision has a line, in ascending
// order. Its operation is PUT, DELETE or PURGE, and its times are RFC 3339 in UTC. A deadline is
// that of a KeyTTL or of a limit marker; the TTL of the bucket is in the configuration. A value is
// a string if it is UTF-8, and standard base64 otherwise. The last line has the number of
// revisions, and without it a file is truncated. Equal contents give equal bytes. [DB.Import] says what
// can be edited.
//
// If a revision has [Headers], or a key that needs [AnyKey], the export has version 2, which older releases
// reject. Headers are a field of the line, with a list of values for each name:
//
//	{"revision":8,"key":"user:1","operation":"PUT","created":"2026-01-02T15:04:08Z","headers":{"Content-Type":["text/plain"]},"value":"Zoë"}
//
// A key that is not UTF-8 is in key_base64. If a header is not, headers_base64 has all of them as text, in lines
// of "name: value" that end with CR LF, and an empty line.
//
// Export writes a snapshot taken when it starts. Concurrent writes are not blocked and not
// exported, however slow w is. Revisions that had expired by then are left out. Until Export
// returns, the bucket retains the revisions of the snapshot, also if they are overwritten. A
// read-only database can be exported.
//
// An error of w is wrapped. ctx is checked before each line. After an error the export is
// incomplete, and Import rejects it.
func (b *Bucket) Export(ctx context.Context, w io.Writer) error {
	if err := cmp.Or(b.ready(ctx), notNil("export", "w", w)); err != nil {
		return err
	}
	cfg := b.cfg.Load()
	view, err := b.engine.View()
	for err == nil && cfg != b.cfg.Load() { // the view may be newer than cfg
		view.Close()
		cfg = b.cfg.Load()
		view, err = b.engine.View()
	}
	if err != nil {
		return err
	}
	defer view.Close()
	return b.export(ctx, view.Versions(), *cfg, view.Revision(), jsonl.NewWriter(w))
}

// export writes all lines.
func (b *Bucket) export(ctx context.Context, versions iter.Seq[*mvcc.Version], cfg Config, newest uint64, lines *jsonl.Writer) error {
	op := fmt.Sprintf("export bucket %q", b.name)
	if err := lines.Header(cfg, newest, b.hasExtended(versions)); err != nil {
		return storeError(op, err)
	}
	for v := range versions {
		value, _, err := b.engine.Value(v)
		if err != nil {
			return b.valueError(v, err)
		}
		if err := ctx.Err(); err != nil {
			return err
		}
		if err := lines.Record(v.Record(value)); err != nil {
			return storeError(op, err)
		}
	}
	if err := cmp.Or(ctx.Err(), b.engine.Err()); err != nil {
		return err
	}
	return storeError(op, lines.Close())
}

// hasExtended reports whether one of versions has headers or a key that only a server accepts.
func (b *Bucket) hasExtended(versions iter.Seq[*mvcc.Version]) bool {
	if b.engine.HasExtended() {
		for v := range versions {
			if v.Flags != 0 {
				return true
			}
		}
	}
	return false
}
