package cluster

import (
	"fmt"
	"testing"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/assert"

	"github.com/revkv/kv/internal/engine"
)

func rejectionWith(code jetstream.ErrorCode) error { return &jetstream.APIError{ErrorCode: code} }

func planOn(replicas int) *plan {
	return &plan{settings: &settings{stream: jetstream.StreamConfig{Replicas: replicas}}}
}

func TestOnlyALaterRevisionOfAKeyIsBeyondDispute(t *testing.T) {
	const validated = 5
	conflictAt := func(revision int) error {
		description := fmt.Sprint("wrong last sequence: ", revision)
		return &jetstream.APIError{ErrorCode: jetstream.JSErrCodeStreamWrongLastSequence, Description: description}
	}
	for name, c := range map[string]struct {
		err                error
		guardsStream, want bool
	}{
		"no rejection":     {nats.ErrTimeout, true, false},
		"later revision":   {conflictAt(validated + 1), false, false},
		"known revision":   {conflictAt(validated), false, true},
		"unnamed revision": {rejectionWith(jetstream.JSErrCodeStreamWrongLastSequenceConstant), false, true},
		"stream guard":     {conflictAt(validated + 1), true, true},
		"no conflict":      {rejectionWith(codeSealed), false, true},
	} {
		d := &delivery{plan: &plan{guardsStream: c.guardsStream, premises: engine.Premises{Revision: validated}}}
		assert.Equal(t, c.want, d.isDisputable(c.err), name)
	}
}

func TestWhichRejectionsLast(t *testing.T) {
	for name, c := range map[string]struct {
		err              error
		replicas, futile int
		want             bool
	}{
		"timeout":            {nats.ErrTimeout, 3, 0, false},
		"sealed":             {rejectionWith(codeSealed), 3, 0, true},
		"not the leader":     {rejectionWith(codeNotLeader), 3, 0, false},
		"in flight":          {rejectionWith(codeIDInFlight), 3, 0, false},
		"full single server": {rejectionWith(codeNoResources), 1, 0, true},
		"full member":        {rejectionWith(codeNoResources), 3, 0, false},
		"no stream yet":      {errNoStream, 3, maxRefusals, false},
		"no stream for long": {errNoStream, 3, maxRefusals + 1, true},
	} {
		d := &delivery{plan: planOn(c.replicas), futile: c.futile}
		assert.Equal(t, c.want, d.isLasting(c.err), name)
	}
}

func TestWhichRejectionsAllLeadersShare(t *testing.T) {
	for name, c := range map[string]struct {
		code           jetstream.ErrorCode
		replicas, sent int
		want           bool
	}{
		"single server":      {codeNoResources, 1, 2, true},
		"sealed":             {codeSealed, 3, 1, true},
		"too large":          {codeTooLarge, 3, 1, true},
		"sealed at a resend": {codeSealed, 3, 2, false},
		"usage":              {codeNoResources, 3, 1, false},
	} {
		d := &delivery{plan: planOn(c.replicas), sent: c.sent}
		assert.Equal(t, c.want, d.isUnanimous(rejectionWith(c.code)), name)
	}
}
