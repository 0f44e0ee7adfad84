package recipes

import (
	"context"
	"crypto/aes"
	"crypto/cipher"
	"encoding/json"
	"errors"
	"fmt"

	"github.com/revkv/kv"
	"github.com/revkv/kv/typed"
)

// Encrypted returns a codec that encrypts with AES-GCM. Each value begins with the ID of its
// secret, and grows by 29 bytes. Generate each secret as 32 bytes from crypto/rand, and keep it
// outside the database and its backups. Read and write through a typed bucket:
//
//	tokens := typed.With(b, Encrypted[string](secrets, 1))
//
// The codec has these limits:
//
//   - Keys, headers, times and the sizes of values stay readable. Whoever can write the bucket can
//     also move a value to another key.
//   - Apply, Write and Submit bypass the codec, and store plain text unless you pass them the
//     result of tokens.Encode. So do "kv put" and "kv load". The codec rejects such a value when it
//     is read.
//   - The stored value is not JSON, so Edit drops the fields that your type lacks.
//   - Each encryption gives other bytes, so Load writes unchanged values even with OnlyChanges.
//
// Undo, exports, backups and restores work without the secret.
func Encrypted[T any](secrets map[byte][]byte, current byte) typed.Codec[T] {
	plain := typed.JSON[T]()
	return typed.Codec[T]{
		Encode: func(value T) ([]byte, error) {
			gcm, err := newGCM(secrets, current)
			if err != nil {
				return nil, err
			}
			data, err := plain.Encode(value)
			return gcm.Seal([]byte{current}, nil, data, nil), err
		},
		Decode: func(data []byte) (none T, _ error) {
			if len(data) == 0 {
				return none, errors.New("the value is empty")
			}
			gcm, err := newGCM(secrets, data[0])
			if err != nil {
				return none, err
			}
			if data, err = gcm.Open(nil, nil, data[1:], nil); err != nil {
				return none, err
			}
			return plain.Decode(data)
		},
	}
}

func newGCM(secrets map[byte][]byte, id byte) (cipher.AEAD, error) {
	block, err := aes.NewCipher(secrets[id])
	if err != nil {
		return nil, fmt.Errorf("secret %d is missing or invalid: %w", id, err)
	}
	return cipher.NewGCMWithRandomNonce(block)
}

// Reencrypt writes each value again with the current secret. With json.RawMessage, no value loses
// the fields that a struct lacks.
//
// Rotate a secret before it has encrypted 2³² values. Add the new secret to secrets in every
// process, make it current in all, and then call Reencrypt. Keep the old secret for as long as a
// history or a backup needs it, and repeat Reencrypt after a rollback.
//
// With Evict, these writes can evict other keys. The values keep their deadlines, even if the TTL
// of the bucket is raised or removed later. On a cluster, the database needs FreshReads, or
// Reencrypt can miss values. There, it also removes the history of keys that expire.
func Reencrypt(ctx context.Context, b *typed.Bucket[json.RawMessage], pattern string) error {
	for e, err := range b.Entries(ctx, pattern) {
		if err == nil {
			_, err = b.Update(ctx, e.Key, e.Value, e.Revision, kv.KeepTTL(), kv.Headers(e.Headers))
		}
		if err != nil && !errors.Is(err, kv.ErrRevisionMismatch) { // changed or gone meanwhile
			return err
		}
	}
	return nil
}
