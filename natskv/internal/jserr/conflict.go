package jserr

import (
	"errors"
	"strconv"
	"strings"

	"github.com/nats-io/nats.go/jetstream"
)

// IsConflict reports whether a conditional write was rejected because of another write.
func IsConflict(err error) bool {
	_, ok := Conflict(err)
	return ok
}

// Conflict is IsConflict, and also returns the key's newest revision on the server. That is 0 if the
// key has none, or if the server does not tell.
//
// A replicated stream has a second code, for a write of the key that is still in flight. If Create
// receives it for a deleted key, the error matches no sentinel of the client.
func Conflict(err error) (newest uint64, ok bool) {
	api, isAPI := errors.AsType[*jetstream.APIError](err)
	switch {
	case isAPI && api.ErrorCode == jetstream.JSErrCodeStreamWrongLastSequence:
		number := strings.TrimPrefix(api.Description, "wrong last sequence: ")
		newest, _ = strconv.ParseUint(number, 10, 64) // 0 for any other text
		return newest, true
	case isAPI && api.ErrorCode == jetstream.JSErrCodeStreamWrongLastSequenceConstant:
		return 0, true
	}
	return 0, errors.Is(err, jetstream.ErrKeyExists) || errors.Is(err, jetstream.ErrKeyRevisionMismatch)
}
