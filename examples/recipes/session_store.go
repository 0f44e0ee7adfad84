package recipes

import (
	"context"
	"encoding/hex"
	"errors"
	"time"

	"github.com/revkv/kv"
)

// A SessionStore has what the storage interfaces of web frameworks and caches need. It need not
// copy its arguments, even if the framework reuses their memory, as Fiber does. To bound a cache,
// set Evict.
type SessionStore struct{ b *kv.Bucket }

// OpenSessionStore sets DeleteMarkerTTL, or each deleted session would leave a marker for good.
func OpenSessionStore(ctx context.Context, db *kv.DB) (SessionStore, error) {
	b, err := db.EnsureBucket(ctx, kv.Config{Bucket: "sessions", DeleteMarkerTTL: time.Minute})
	return SessionStore{b}, err
}

// keyOf encodes any string as a key. Hexadecimal keeps the order and the prefixes of binary keys,
// and the letter in front makes the empty key valid. For text, textkey.Encode gives keys that an
// operator can read.
func keyOf(id string) string { return "k" + hex.EncodeToString([]byte(id)) }

// Find takes ErrInvalidKey for "not found". A client can send an ID that is too long for a key, and
// no such key exists.
func (s SessionStore) Find(ctx context.Context, id string) (value []byte, found bool, err error) {
	e, err := s.b.Get(ctx, keyOf(id))
	if errors.Is(err, kv.ErrKeyNotFound) || errors.Is(err, kv.ErrInvalidKey) {
		return nil, false, nil
	}
	return e.Value, err == nil, err
}

// Save translates "forever" and a past deadline, because KeyTTL accepts only a positive duration. A
// write without KeyTTL also removes an earlier deadline of the key.
func (s SessionStore) Save(ctx context.Context, id string, value []byte, expires time.Time) (err error) {
	switch ttl := time.Until(expires); {
	case expires.IsZero(): // forever
		_, err = s.b.Put(ctx, keyOf(id), value)
	case ttl > 0:
		_, err = s.b.Put(ctx, keyOf(id), value, kv.KeyTTL(ttl))
	default: // the deadline has passed
		_, err = s.b.Delete(ctx, keyOf(id))
	}
	return err
}
