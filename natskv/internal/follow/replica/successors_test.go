package replica

import (
	"testing"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/assert"
)

func TestWasOverwrittenAnyway(t *testing.T) {
	message := func(subject string, headers ...string) *nats.Msg {
		m := nats.NewMsg(subject)
		for i := 0; i < len(headers); i += 2 {
			m.Header.Set(headers[i], headers[i+1])
		}
		return m
	}
	const guard, guarded = jetstream.ExpectedLastSubjSeqHeader, jetstream.ExpectedLastSubjSeqSubjHeader
	own, next, other := message("k", jetstream.MsgIDHeader, "own"), message("k"), message("x")
	begin := message("k", BatchIDHeader, "b", BatchSequenceHeader, "1")
	end := []string{BatchIDHeader, "b", BatchSequenceHeader, "2", BatchCommitHeader, "1"}
	for name, test := range map[string]struct {
		feed []*nats.Msg // nil is a missed message
		want bool
	}{
		"a plain successor":       {[]*nats.Msg{own, other, next}, true},
		"holes before and after":  {[]*nats.Msg{nil, own, next, nil, next}, true},
		"a whole batch":           {[]*nats.Msg{own, begin, message("x", end...)}, true},
		"no successor":            {[]*nats.Msg{next, own, other}, false},
		"the write was missed":    {[]*nats.Msg{nil, next}, false},
		"a hole in between":       {[]*nats.Msg{own, nil, next}, false},
		"a Create":                {[]*nats.Msg{own, message("k", guard, "00"), next}, false},
		"the guard of a pattern":  {[]*nats.Msg{own, message("x", guard, "7", guarded, "*"), next}, false},
		"an unfinished batch":     {[]*nats.Msg{own, begin}, false},
		"a batch with a hole":     {[]*nats.Msg{own, begin, nil, other}, false},
		"a batch with that guard": {[]*nats.Msg{own, begin, message("x", append(end, guard, "0", guarded, ">")...)}, false},
	} {
		r := new(Replicator)
		r.receipts.open = map[string]*Receipt{"own": {}}
		r.AwaitSuccessor("own", "k")
		for i, m := range test.feed {
			if m == nil {
				r.receipts.missed(uint64(i), uint64(i+1))
				continue
			}
			r.receipts.noteDelivered(uint64(i+1), m)
		}
		assert.Equal(t, test.want, r.WasOverwrittenAnyway("own", "k"), name)
		r.Forget("own")
		assert.Empty(t, r.receipts.awaiting, name)
	}
}
