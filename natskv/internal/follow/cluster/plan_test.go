package cluster

import (
	"strings"
	"testing"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/assert"

	"github.com/revkv/kv/internal/engine"
)

// guardsOf returns the guards of a message: "=3" for its own key, "SUBJECT=3" for another one, and
// "stream=9" for the stream.
func guardsOf(m *nats.Msg) string {
	var guards []string
	if revision := m.Header.Get(jetstream.ExpectedLastSubjSeqHeader); revision != "" {
		guards = append(guards, m.Header.Get(jetstream.ExpectedLastSubjSeqSubjHeader)+"="+revision)
	}
	if revision := m.Header.Get(jetstream.ExpectedLastSeqHeader); revision != "" {
		guards = append(guards, "stream="+revision)
	}
	return strings.Join(guards, " ")
}

func TestEveryPremiseIsGuarded(t *testing.T) {
	premises := map[string]engine.KeyPremise{
		"a":       {Key: "a", Revision: 3},
		"b":       {Key: "b", Revision: 5},
		"absent":  {Key: "absent"},
		"expired": {Key: "expired", Revision: 7, Expired: true},
	}
	for name, c := range map[string]struct {
		reads, writes   string
		ranges, removed bool
		want            []string // for each write
	}{
		"blind write":            {writes: "a", want: []string{""}},
		"own keys":               {reads: "a b", writes: "b a", want: []string{"=5", "=3"}},
		"absent key":             {reads: "absent", writes: "absent", want: []string{"=0"}},
		"spare message":          {reads: "a b", writes: "a log", want: []string{"=3", "$KV.B.b=5"}},
		"repeated key":           {reads: "a b", writes: "a a", want: []string{"=3", "$KV.B.b=5"}},
		"more reads than writes": {reads: "a b", writes: "log", want: []string{"$KV.B.a=3 stream=9"}},
		"range":                  {reads: "b", writes: "a b", ranges: true, want: []string{"stream=9", "=5"}},
		"expired key":            {reads: "expired", writes: "expired", want: []string{"=7"}},
		"removed key":            {reads: "a expired", writes: "a expired", removed: true, want: []string{"=3", "=0"}},
	} {
		p := &plan{bucket: &bucket{name: "B"}, premises: engine.Premises{Revision: 9, Ranges: c.ranges}}
		for key := range strings.FieldsSeq(c.reads) {
			p.premises.Keys = append(p.premises.Keys, premises[key])
		}
		first := map[string]*nats.Msg{}
		for key := range strings.FieldsSeq(c.writes) {
			m := nats.NewMsg(key)
			p.messages = append(p.messages, m)
			if first[key] == nil {
				first[key] = m
			}
		}
		guardsStream := p.addGuards(first, c.removed)
		assert.Equal(t, strings.Contains(c.want[0], "stream"), guardsStream, name)
		for i, m := range p.messages {
			assert.Equal(t, c.want[i], guardsOf(m), "%s: message %d", name, i)
		}
	}
}
