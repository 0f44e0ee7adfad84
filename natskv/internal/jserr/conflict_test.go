package jserr

import (
	"errors"
	"testing"

	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/assert"

	"github.com/revkv/kv"
)

func TestConflict(t *testing.T) {
	stored := publishError(New(400, jetstream.JSErrCodeStreamWrongLastSequence, "wrong last sequence: 7"))
	inFlight := publishError(New(400, jetstream.JSErrCodeStreamWrongLastSequenceConstant, "wrong last sequence"))
	for _, c := range []struct {
		err    error
		newest uint64
		cause  error
	}{
		{stored, 7, kv.ErrKeyExists},
		{inFlight, 0, kv.ErrKeyExists},
		{jetstream.ErrKeyExists, 0, kv.ErrKeyExists},
		{errors.Join(stored, jetstream.ErrKeyRevisionMismatch), 7, kv.ErrRevisionMismatch},
		{errors.Join(inFlight, jetstream.ErrKeyRevisionMismatch), 0, kv.ErrRevisionMismatch},
	} {
		newest, ok := Conflict(c.err)
		assert.True(t, ok, c.err)
		assert.Equal(t, c.newest, newest, c.err)
		assert.Equal(t, c.cause, Cause(c.err), c.err)
	}
	assert.False(t, IsConflict(nil))
	assert.False(t, IsConflict(ErrTTLDisabled))
}
