package kv

import (
	"context"
	"fmt"
	"time"
)

// syncedAttachment names the attachment that holds the time of [Replica.SetLastSynced].
const syncedAttachment = "replica-synced"

// IsReplica reports whether the bucket is a replica, so that writes return [ErrReplica].
func (b *Bucket) IsReplica() bool { return b.source.Load() != nil }

// LastSynced returns the most recent time at which a replica is known to have held every write of
// its origin. The time since then is the replica's age. The result is zero if no time was recorded,
// as in a replica that was restored from a backup. If the bucket is not a replica, the error
// matches [ErrNotReplica].
//
// LastSynced also works in a directory that another process writes. Package natskv records the time
// every 10 seconds and when it closes a replica, so a connected replica can appear up to 20 seconds
// old.
func (b *Bucket) LastSynced(ctx context.Context) (time.Time, error) {
	const op = "read age of"
	if err := b.ready(ctx); err != nil {
		return time.Time{}, err
	}
	if !b.IsReplica() {
		return time.Time{}, &BucketError{Op: op, Bucket: b.name, Err: ErrNotReplica}
	}
	data, err := b.Attachment(ctx, syncedAttachment)
	if err != nil || len(data) == 0 {
		return time.Time{}, err
	}
	var synced time.Time
	if err := synced.UnmarshalText(data); err != nil {
		return time.Time{}, fmt.Errorf("kv: %s replica %q: %w: %w", op, b.name, ErrCorrupt, err)
	}
	return synced, nil
}

// SetLastSynced durably records the time that [Bucket.LastSynced] returns. It syncs the applied
// revisions first, so that a crash cannot leave a replica that is older than it claims.
func (r *Replica) SetLastSynced(ctx context.Context, t time.Time) error {
	const op = "set age of"
	if err := r.checkIsReplica(op); err != nil {
		return err
	}
	data, err := t.UTC().MarshalText()
	if err != nil {
		return &OptionError{Op: op + " replica", Option: "time", Reason: "is out of range"}
	}
	return r.b.Attach(ctx, syncedAttachment, data)
}
