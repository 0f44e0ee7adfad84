package main

import (
	"fmt"
	"math"
	"strings"

	"github.com/revkv/kv"
	"github.com/revkv/kv/store/filestore"
)

func (a *app) verify(c *command) {
	c.Use = "verify"
	c.Short = "Check all files for damage"
	c.Long = `Read all files of the directory, and show damage with its file, its offset and
the revisions that are lost. Another process may have the directory open.

The exit status is 1 if there is damage.`
	c.Example = "  kv verify --dir /var/lib/app/buckets"
	c.addFlags("json")
	c.run = func([]string) error {
		dir, err := a.files(reading)
		if err != nil {
			return err
		}
		report, err := kv.Verify(a.ctx, dir, a.ui.Progress("verify", 0).Set)
		if err == nil {
			err = a.showReport(report)
		}
		if err == nil && len(report.Damage) > 0 {
			err = fmt.Errorf("the directory is damaged, \"%s\" saves everything that is intact", a.command("repair"))
		}
		return err
	}
}

func (a *app) repair(c *command) {
	c.Use = "repair <new-directory>"
	c.Short = "Copy everything that is intact to a new directory"
	c.Long = `Copy everything that is intact to a new directory. The damaged one is not
changed, and no other process can write to it in the meantime.

The report lists the damage, and the buckets in the new directory. The exit
status is 0 even if revisions are lost.`
	c.Example = "  kv repair --dir /var/lib/app/buckets /var/lib/app/repaired"
	c.addFlags("json")
	c.run = func(args []string) error {
		dir, err := a.files(writing) // it is locked
		if err != nil {
			return err
		}
		report, err := kv.Repair(a.ctx, dir, args[0], a.ui.Progress("repair", 0).Set)
		if err != nil {
			return err
		}
		return a.showReport(report)
	}
}

// showReport shows the result of a verification or a repair.
func (a *app) showReport(r *filestore.Report) error {
	if a.json {
		return a.ui.JSON(reportOf(r))
	}
	table := a.ui.NewTable("Buckets", "Bucket", "Revisions", "Newest", "Segments", "Bytes")
	for _, b := range r.Buckets {
		table.Add(b.Bucket, b.Revisions, b.Newest, b.Segments, sizeText(b.Bytes))
		if b.ConfigFrom != "" {
			a.ui.Remarkf("bucket %s has lost its configuration, and got that of %s", b.Bucket, b.ConfigFrom)
		}
	}
	table.Show()
	table = a.ui.NewTable("Damage", "Bucket", "File", "Offset", "Lost revisions", "Reason")
	for _, d := range r.Damage {
		table.Add(d.Bucket, d.File, d.Offset, strings.Join(converted(d.Lost, revisionsText), ", "), d.Err)
	}
	if len(r.Damage) > 0 {
		table.Show()
	} else {
		a.ui.Printf("No damage\n")
	}
	for _, t := range r.TornTails {
		a.ui.Remarkf("%s ends in an incomplete write of %d bytes, which is not damage", t.File, t.Bytes)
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

// reportOf returns a report as --json shows it.
func reportOf(r *filestore.Report) object {
	return object{
		"ok": len(r.Damage) == 0,
		"buckets": converted(r.Buckets, func(b filestore.BucketReport) object {
			return object{"bucket": b.Bucket, "segments": b.Segments, "revisions": b.Revisions, "bytes": b.Bytes, "newest": b.Newest}.
				with("config_from", b.ConfigFrom)
		}),
		"damage": converted(r.Damage, func(d filestore.Damage) object {
			lost := converted(d.Lost, func(r filestore.Revisions) object { return object{"first": r.First, "last": r.Last} })
			return object{"file": d.File, "offset": d.Offset, "error": d.Err.Error(), "lost": lost}.with("bucket", d.Bucket)
		}),
		"torn_tails": converted(r.TornTails, func(t filestore.TornTail) object {
			return object{"bucket": t.Bucket, "file": t.File, "offset": t.Offset, "bytes": t.Bytes}
		}),
	}
}

// An object is one of JSON.
type object map[string]any

// with adds a field, unless it is empty.
func (o object) with(name, text string) object {
	if text != "" {
		o[name] = text
	}
	return o
}
