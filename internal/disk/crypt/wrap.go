package crypt

import (
	"bytes"
	"encoding/binary"
	"encoding/hex"
	"slices"

	"github.com/revkv/kv/internal/disk/format"
	"github.com/revkv/kv/store"
)

// An owner is the kind of thing that a data key encrypts. A wrapped key is bound to it, so that a
// key that is copied from a directory or an archive never encrypts the points of a repository.
type owner string

const (
	ofDirectory  owner = "directory"
	ofRepository owner = "repository"
	ofArchive    owner = "archive"
)

func (o owner) additionalData(header []byte) []byte { return slices.Concat(header, []byte(o)) }

// A bundle is what a key of the user wraps: the contents of a key file, or the start of an archive.
type bundle struct {
	user    Key
	data    []Key    // the first one encrypts new files, and the others are earlier ones
	retired []string // the IDs of keys that must not wrap it again
}

// hasHistory reports whether a bundle has earlier data keys or retired user keys. It then needs the
// format that begins with ringMagic.
func (b bundle) hasHistory() bool { return len(b.data) > 1 || len(b.retired) > 0 }

const (
	wrappedLen    = len(magic) + KeyLen + gcmOverhead + checksumLen // of a bundle without a history
	maxWrappedLen = 64 << 20                                        // enough for a million changes
	countLen      = 4
)

// wrap returns a header, the encrypted data keys, and a checksum, which distinguishes corruption
// from a wrong key. The header lists the IDs of the retired keys in plaintext, so that a writer
// that has only a retired key can detect that.
func (b bundle) wrap(o owner) []byte {
	header := []byte(magic)
	if b.hasHistory() {
		header = binary.LittleEndian.AppendUint32([]byte(ringMagic), uint32(len(b.retired)))
	}
	for _, id := range b.retired {
		header = must(hex.AppendDecode(header, []byte(id)))
	}
	var secrets []byte
	for _, data := range b.data {
		secrets = append(secrets, data()...)
	}
	return appendChecksum(b.user.gcm(nil, forWrap).Seal(header, nil, secrets, o.additionalData(header)))
}

// cutHeader returns the parts of a wrapped bundle, unless it is corrupt.
func cutHeader(wrapped []byte) (header, sealed []byte, retired []string, isIntact bool) {
	if len(wrapped) < wrappedLen || !hasChecksum(wrapped) {
		return nil, nil, nil, false
	}
	body := wrapped[:len(wrapped)-checksumLen]
	rest, hasHistory := bytes.CutPrefix(body, []byte(ringMagic))
	if !hasHistory {
		return body[:len(magic)], body[len(magic):], nil, len(wrapped) == wrappedLen
	}
	idsLen := int64(binary.LittleEndian.Uint32(rest)) * idLen
	secretsLen := int64(len(rest)) - countLen - idsLen - gcmOverhead
	if secretsLen < KeyLen || secretsLen%KeyLen != 0 {
		return nil, nil, nil, false
	}
	for id := range slices.Chunk(rest[countLen:][:idsLen], idLen) {
		retired = append(retired, hex.EncodeToString(id))
	}
	sealed = rest[countLen+idsLen:]
	return body[:len(body)-len(sealed)], sealed, retired, true
}

// unwrap reverses wrap. name is for errors. If another key has wrapped the bundle, the result has
// only its retired keys.
func (keys *UserKeys) unwrap(name string, wrapped []byte, want owner) (bundle, error) {
	header, sealed, retired, isIntact := cutHeader(wrapped)
	if !isIntact {
		return bundle{}, &store.CorruptError{File: name, Reason: "expected a wrapped key, found other bytes"}
	}
	if keys == nil {
		return bundle{}, format.NeedsKey(name)
	}
	for _, user := range keys.list {
		aead := user.gcm(nil, forWrap)
		for _, o := range []owner{ofDirectory, ofRepository, ofArchive} { // so that a wrong owner is not reported as a wrong key
			secrets, err := aead.Open(nil, nil, sealed, o.additionalData(header))
			if err != nil {
				continue
			}
			if o != want {
				return bundle{}, &store.CorruptError{File: name, Reason: "expected the key of the " + string(want), Err: errOtherOwner}
			}
			b := bundle{user: user, retired: retired}
			for secret := range slices.Chunk(secrets, KeyLen) {
				b.data = append(b.data, newKey(secret))
			}
			return b, nil
		}
	}
	return bundle{retired: retired}, otherKeyError(name)
}
