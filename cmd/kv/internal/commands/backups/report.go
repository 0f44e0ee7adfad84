package backups

import (
	"fmt"
	"maps"
	"math"
	"strings"

	"github.com/revkv/kv/cmd/kv/internal/cli"
	"github.com/revkv/kv/cmd/kv/internal/ui"
	"github.com/revkv/kv/store/filestore"
)

// showReport shows the result of a verification or a repair. Its JSON form has more fields.
func showReport(env *cli.Env, r *filestore.Report, more object) error {
	if env.JSON {
		document := reportOf(r)
		maps.Copy(document, more)
		return env.UI.JSON(document)
	}
	table := env.UI.NewTable("Buckets", "Bucket", "Revisions", "Newest", "Segments", "Bytes")
	for _, b := range r.Buckets {
		table.Add(b.Bucket, b.Revisions, b.Newest, b.Segments, ui.Size(b.Bytes))
		if b.ConfigFrom != "" {
			env.UI.Remarkf("bucket %s has lost its configuration, and got that of %s", b.Bucket, b.ConfigFrom)
		}
	}
	table.Show()
	table = env.UI.NewTable("Damage", "Bucket", "File", "Offset", "Lost revisions", "Reason")
	for _, d := range r.Damage {
		table.Add(d.Bucket, d.File, d.Offset, strings.Join(ui.Converted(d.Lost, revisionsText), ", "), d.Err)
	}
	if len(r.Damage) > 0 {
		table.Show()
	} else {
		env.UI.Printf("No damage\n")
	}
	for _, t := range r.TornTails {
		env.UI.Remarkf("%s ends in an incomplete write of %d bytes, which is not corruption", t.File, t.Bytes)
	}
	return nil
}

func revisionsText(r filestore.Revisions) string {
	switch r.Last {
	case r.First:
		return fmt.Sprint(r.First)
	case math.MaxUint64:
		return fmt.Sprint(r.First, " and later")
	}
	return fmt.Sprintf("%d-%d", r.First, r.Last)
}

// reportOf returns the --json form of a report.
func reportOf(r *filestore.Report) object {
	return object{
		"ok": len(r.Damage) == 0,
		"buckets": ui.Converted(r.Buckets, func(b filestore.BucketReport) object {
			return object{"bucket": b.Bucket, "segments": b.Segments, "revisions": b.Revisions, "bytes": b.Bytes, "newest": b.Newest}.
				with("config_from", b.ConfigFrom)
		}),
		"damage": ui.Converted(r.Damage, func(d filestore.Damage) object {
			lost := ui.Converted(d.Lost, func(r filestore.Revisions) object { return object{"first": r.First, "last": r.Last} })
			return object{"file": d.File, "offset": d.Offset, "error": d.Err.Error(), "lost": lost}.with("bucket", d.Bucket)
		}),
		"torn_tails": ui.Converted(r.TornTails, func(t filestore.TornTail) object {
			return object{"bucket": t.Bucket, "file": t.File, "offset": t.Offset, "bytes": t.Bytes}
		}),
	}
}

// An object is a JSON object.
type object map[string]any

// with adds a field, unless it is empty.
func (o object) with(name, text string) object {
	if text != "" {
		o[name] = text
	}
	return o
}
