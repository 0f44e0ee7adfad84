package filestore

import (
	"context"
	"errors"
	"path/filepath"
	"slices"

	"github.com/revkv/kv/store"
	"github.com/revkv/kv/store/filestore/format"
	"github.com/revkv/kv/store/filestore/vfs"
)

// A Report is the result of Verify or Repair.
type Report struct {
	Buckets   []BucketReport
	Damage    []Damage
	TornTails []TornTail // not damage: the next opening removes them
}

// A BucketReport describes a verified bucket, or the repaired copy of one.
type BucketReport struct {
	Bucket    string
	Segments  int   // files of its log
	Revisions int   // number of revisions that are not trimmed
	Bytes     int64 // size of their records in the files
	Newest    uint64

	// ConfigFrom is set if the configuration was lost and Repair has used another one. It is the
	// file with an older configuration, or "default".
	ConfigFrom string
}

// A Damage is a damaged part of a file, or a missing file.
type Damage struct {
	Bucket string
	File   string
	Offset int64
	Err    error       // matches store.ErrCorrupt or store.ErrFormatVersion
	Lost   []Revisions // unreadable revisions; without an index, some of them may have been trimmed before
}

// Revisions is the range from First to Last.
type Revisions struct{ First, Last uint64 }

// Err returns the errors of all damage, or nil.
func (r *Report) Err() error {
	errs := make([]error, len(r.Damage))
	for i := range r.Damage {
		errs[i] = r.Damage[i].Err
	}
	return errors.Join(errs...)
}

// ToolOptions are the options of Verify, Repair and Restore. The zero value is valid.
type ToolOptions struct {
	// FS is the file system. The default is that of the operating system.
	FS vfs.FS
	// Progress is called after each read with the number of bytes read so far, and the approximate
	// total. Restore does not know the total in advance.
	Progress func(done, total int64)
	// CheckConfig returns an error if the configuration of a bucket is invalid.
	CheckConfig func(bucket string, config []byte) error
	// CheckKey returns an error if a record cannot have this key. Such a record is damage.
	CheckKey func(key string) error
	// CheckForeignKey is CheckKey for records with store.ForeignKey.
	CheckForeignKey func(key string) error
	// Absent reports whether a configuration says that the bucket does not exist, although it has files.
	Absent func(config []byte) bool
	// DefaultConfig returns the configuration for a bucket whose own one is lost. earlier is the one that
	// the bucket had when its newest segment began, or nil.
	DefaultConfig func(bucket string, earlier []byte) []byte
}

// Verify reads all files in a directory of buckets and reports damage.
//
// It takes no lock and changes nothing. If another process writes to the directory, Verify checks
// each bucket in a state that it had during the call. The error is one of the file system or of
// ctx, or it matches store.ErrNoDatabase or store.ErrFormatVersion.
func Verify(ctx context.Context, dir string, opts ToolOptions) (_ *Report, err error) {
	t := newTool(ctx, opts)
	if t.dir, err = t.fsys.Resolve(dir); err != nil {
		return nil, err
	}
	if err := checkMarker(t.fsys, t.dir); errors.Is(err, store.ErrCorrupt) {
		t.damaged("", err)
	} else if err != nil {
		return nil, err
	}
	dirs, err := t.bucketDirs()
	if err != nil {
		return nil, err
	}
	for _, dir := range dirs {
		if err := t.verifyBucket(dir); err != nil {
			return nil, err
		}
	}
	return &t.report, nil
}

func (t *tool) verifyBucket(dir string) error {
	s, err := t.survey(dir)
	defer s.close()
	if err != nil || s.gone {
		return err
	}
	if s.manifest != nil && t.opts.CheckConfig != nil {
		if err := t.opts.CheckConfig(s.bucket, s.manifest.Config); err != nil {
			name := filepath.Join(dir, format.ManifestName)
			t.damaged(s.bucket, &store.CorruptError{File: name, Reason: "expected a configuration", Err: err})
		}
	}
	if slices.ContainsFunc(t.report.Buckets, func(b BucketReport) bool { return b.Bucket == s.bucket }) {
		t.damaged(s.bucket, errTwice(dir, s.bucket))
	}
	report := BucketReport{Bucket: s.bucket, Segments: len(s.files), Revisions: len(s.found), Newest: s.newest}
	for _, f := range s.found {
		report.Bytes += f.bytes()
	}
	t.report.Buckets = append(t.report.Buckets, report)
	return nil
}

// A tool is a running Verify, Repair or Restore.
type tool struct {
	ctx    context.Context
	fsys   vfs.FS
	dir    string // that it reads; empty for Restore
	opts   ToolOptions
	report Report

	patient     bool  // read errors count as damage
	done, total int64 // bytes of segments
}

func newTool(ctx context.Context, opts ToolOptions) *tool {
	if opts.FS == nil {
		opts.FS = vfs.OS{}
	}
	return &tool{ctx: ctx, fsys: opts.FS, opts: opts}
}

// damaged reports damage.
func (t *tool) damaged(bucket string, err error, lost ...Revisions) {
	d := Damage{Bucket: bucket, Err: err, Lost: lost}
	if corrupt, ok := errors.AsType[*store.CorruptError](err); ok {
		d.File, d.Offset = corrupt.File, corrupt.Offset
	} else if version, ok := errors.AsType[*store.VersionError](err); ok {
		d.File = version.File
	}
	t.report.Damage = append(slices.Clip(t.report.Damage), d)
}

// checkKey returns an error if the engine did not write a record with this key.
func (t *tool) checkKey(r *format.Reader, e *format.Entry) error {
	check := t.opts.CheckKey
	if e.Operation&store.ForeignKey != 0 {
		check = t.opts.CheckForeignKey
	}
	if check == nil || check(e.Key) == nil {
		return nil
	}
	return r.Corrupt(e.Offset, "expected a key, found %.100q", e.Key)
}

// isDamage reports whether an error means damage, not a failed read.
func isDamage(err error) bool {
	return errors.Is(err, store.ErrCorrupt) || errors.Is(err, store.ErrFormatVersion)
}

// bucketDirs returns the directories of the buckets, and adds up the sizes of their segments.
func (t *tool) bucketDirs() ([]string, error) {
	dirs, err := bucketDirs(t.fsys, t.dir)
	dirs = slices.DeleteFunc(dirs, func(dir string) bool {
		none, _ := noBucket(t.fsys, dir)
		return none
	})
	for _, dir := range dirs {
		files, _ := t.fsys.List(dir) // survey returns the error
		for _, file := range files {
			size, _ := fileSize(t.fsys, filepath.Join(dir, file))
			t.total += size
		}
	}
	return dirs, err
}
