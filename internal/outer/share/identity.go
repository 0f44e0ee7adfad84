package share

import (
	"github.com/revkv/kv"
	"github.com/revkv/kv/internal/outer/inside"
)

// An Identity distinguishes a bucket of a directory from others that have had its name, and whose
// revisions it repeats. It is the same in every process.
type Identity struct {
	Name    string
	Created int64 // in nanoseconds since 1970, or 0 if the bucket predates that record
}

// Identify returns the identity of a bucket. It reads no file.
func Identify(b *kv.Bucket) Identity {
	return Identity{Name: b.Name(), Created: inside.KV.LocalOf(b).Created()}
}

// Check returns an error that matches kv.ErrBucketDeleted unless now is the same bucket.
func (id Identity) Check(now Identity) error {
	if now == id {
		return nil
	}
	return &kv.BucketError{Op: "write to bucket", Bucket: id.Name, Reason: "it was created again during the command", Err: kv.ErrBucketDeleted}
}
