package cluster

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/revkv/kv"
	"github.com/revkv/kv/internal/outer/inside"
	"github.com/revkv/kv/internal/outer/onserver"
	"github.com/revkv/kv/natskv/internal/files/backup"
	"github.com/revkv/kv/natskv/internal/serve/broker"
	"github.com/revkv/kv/natskv/internal/serve/server"
	"github.com/revkv/kv/natskv/internal/streamcfg"
)

// A moved bucket must keep its revisions and their times, on which conditions, positions and
// deadlines depend. Publishing its values would lose both, because the server numbers and stamps
// each message: the revisions 3, 7 and 8 would become 1, 2 and 3. Only the restore of a stream's
// backup keeps them. So a bucket enters a cluster as such a backup, and leaves it as an export:
//
//	move_backup.go     converts a bucket to a backup
//	move_original.go   gives a bucket from the backup of a server its earlier settings
//	move_restore.go    lets the server restore it, completely or not at all
//	move_placement.go  adapts the placement to another cluster
//	move_replicas.go   adds the replicas
//	move_quorum.go     waits until a majority of them stores the messages
//	move_progress.go   estimates the progress

const opMove = "move bucket"

// Move creates a bucket in target from a snapshot of source. It returns the new bucket unless that
// is on a cluster. report may be nil.
func Move(ctx context.Context, target *kv.DB, source *kv.Bucket, report func(done, total int64)) (b *kv.Bucket, err error) {
	status, err := source.Status(ctx)
	if err != nil {
		return nil, err
	}
	p := &progress{report: report, bytes: status.Bytes, revisions: int64(status.Values)}
	export := func(w io.Writer) error { return exportWithSettings(ctx, source, p.countLines(w)) }
	if r, ok := inside.KV.RemoteOf(target).(*remote); ok {
		p.begin(exportPhase)
		err = r.moveIn(ctx, source, export, p)
	} else {
		p.begin(onlyPhase)
		b, err = importLocally(ctx, target, export)
	}
	if err == nil {
		p.finish()
	}
	return b, err
}

func importLocally(ctx context.Context, db *kv.DB, export func(io.Writer) error) (*kv.Bucket, error) {
	lines, stop := backup.Piped(export)
	b, err := db.Import(ctx, lines)
	exportErr := stop() // if set, it is more precise than the error of the import
	if err != nil && exportErr != nil && !errors.Is(exportErr, io.ErrClosedPipe) {
		return nil, exportErr
	}
	return b, err
}

// Import creates a bucket from an export, under its exported name if name is empty, and returns the
// name of the bucket.
func (r *remote) Import(ctx context.Context, name string, export io.Reader) (string, error) {
	name, err := r.stage(ctx, name, export)
	if err != nil {
		return "", err
	}
	if err := r.Follow(ctx, name); err != nil {
		return "", outcomeUnknown(opMove, name, fmt.Errorf("the bucket was created, but cannot be opened: %w", err))
	}
	return name, nil
}

// stage moves an export in by way of a local bucket, so that the engine validates the export and
// applies its edits. That bucket is released before the database fills its cache.
func (r *remote) stage(ctx context.Context, name string, export io.Reader) (_ string, err error) {
	staging, discard, err := r.openStaging()
	if err != nil {
		return "", err
	}
	defer discard()
	var b *kv.Bucket
	if name == "" {
		b, err = staging.Import(ctx, export)
	} else {
		b, err = staging.ImportAs(ctx, name, export)
	}
	if err != nil {
		return "", err
	}
	return b.Name(), r.moveIn(ctx, b, func(w io.Writer) error { return b.Export(ctx, w) }, new(progress))
}

// moveIn creates a bucket from a valid export of source.
func (r *remote) moveIn(ctx context.Context, source *kv.Bucket, export func(io.Writer) error, p *progress) error {
	name := source.Name()
	if err := r.checkFree(ctx, name); err != nil {
		return err
	}
	to := moveTarget{
		maxPayload: r.nc.MaxPayload(), isOwnServer: r.nc.ConnectedServerId() == server.ID,
		upgrades: r.Upgrade, restores: source.IsReplica(),
	}
	b, err := newBackup(ctx, r.spoolsFor(source), export, to, p)
	if err != nil {
		return err
	}
	defer b.file.discard()
	b.restores = to.restores
	err = r.restore(ctx, b, p)
	if _, isUnplaced := errors.AsType[*placementError](err); isUnplaced { // the usual remedy concerns the replicas
		return fmt.Errorf("kv: %s %q: %w", opMove, name, err)
	}
	if err != nil {
		return bucketError(opMove, name, err)
	}
	if open := r.opened(name); open != nil {
		_ = open.verify(ctx) // it finds that its bucket was deleted
	}
	return nil
}

// checkFree returns an error if the stream of a bucket exists.
func (r *remote) checkFree(ctx context.Context, name string) error {
	info, err := r.info(ctx, name)
	switch {
	case errors.Is(err, jetstream.ErrStreamNotFound):
		return nil
	case err != nil:
		return bucketError(opMove, name, err)
	case streamcfg.IsDraft(&info.Config):
		return nameReserved(name)
	}
	return &kv.BucketError{Op: opMove, Bucket: name, Err: kv.ErrBucketExists}
}

// nameReserved returns the error for a name that is in use, although there was no such bucket.
func nameReserved(name string) error {
	reason := "the name is taken, perhaps by another move; if that was interrupted, " + releaseAdvice(name)
	return &kv.BucketError{Op: opMove, Bucket: name, Reason: reason, Err: kv.ErrBucketExists}
}

// releaseAdvice says how to remove the remains of a move.
func releaseAdvice(name string) string {
	return fmt.Sprintf("delete the bucket with DeleteKeyValue of the NATS client or \"kv del %s --force\"", name)
}

// movedStream returns the stream for a bucket that moves in. The caller sets its Replicas.
func movedStream(cfg kv.Config) (jetstream.StreamConfig, error) {
	recorded := streamcfg.ServerConfig(&cfg)
	if onserver.HasSettings(cfg.Metadata) {
		// The bucket has been the stream of a cluster database, on a server of natskv or in a
		// backup.
		var err error
		cfg, err = recordingConfig(recorded)
		if err != nil {
			return jetstream.StreamConfig{}, err
		}
	}
	withoutSettings := cfg
	withoutSettings.Metadata = streamcfg.UserMetadata(cfg.Metadata)
	if err := checkConfig(opMove, withoutSettings); err != nil {
		return jetstream.StreamConfig{}, err
	}
	s := newStream(cfg, recorded.Replicas)
	s.AllowDirect = true
	return s, nil
}

// recordingConfig is configOf, but also records the stream's settings that kv.Config has no field
// for. They go into the metadata, where a local bucket keeps them. It omits the settings that every
// new stream gets, so that an ordinary bucket has the same configuration on a cluster and in a
// directory.
func recordingConfig(s jetstream.StreamConfig) (kv.Config, error) {
	cfg, err := configOf(&s)
	if err != nil {
		return cfg, err
	}
	s.AllowAtomicPublish = false
	s.AllowMsgTTL = false
	s.Metadata = cfg.Metadata
	local, err := streamcfg.RestoredConfig(&s)
	cfg.Metadata = local.Metadata
	return cfg, err
}

// exportWithSettings is Export, except that it records the settings of a stream on a cluster.
func exportWithSettings(ctx context.Context, b *kv.Bucket, w io.Writer) error {
	r, ok := inside.KV.RemoteOf(inside.KV.DatabaseOf(b)).(*remote)
	if !ok {
		return b.Export(ctx, w)
	}
	info, err := r.info(ctx, b.Name())
	if err != nil {
		return bucketError(opMove, b.Name(), err)
	}
	cfg, err := recordingConfig(info.Config)
	if err != nil {
		return err
	}
	export, stop := backup.Piped(func(w io.Writer) error { return b.Export(ctx, w) })
	defer func() { _ = stop() }() // the reader returns the same error
	return copyExport(w, bufio.NewReader(export), cfg)
}

// copyExport copies an export, and replaces its configuration.
func copyExport(w io.Writer, export *bufio.Reader, cfg kv.Config) error {
	first, err := export.ReadBytes('\n')
	if err != nil {
		return err
	}
	var header map[string]json.RawMessage
	if err := json.Unmarshal(first, &header); err != nil {
		return err
	}
	header["config"] = broker.JSON(cfg)
	if err := json.NewEncoder(w).Encode(header); err != nil {
		return err
	}
	_, err = io.Copy(w, export)
	return err
}
