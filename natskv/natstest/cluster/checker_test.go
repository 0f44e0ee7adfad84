package cluster

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// parseCall parses "BEGAN ENDED OUTCOME", followed by reads such as a=x@1 and writes such as a:=y@2.
func parseCall(t *testing.T, text string) *call {
	c := new(call)
	var result string
	_, err := fmt.Sscan(text, &c.began, &c.ended, &result)
	require.NoError(t, err)
	c.outcome = map[string]outcome{"ok": succeeded, "unknown": unknown, "discarded": discarded, "fresh": fresh}[result]
	for _, field := range strings.Fields(text)[3:] {
		var v version
		access, revision, _ := strings.Cut(field, "@")
		if revision != "" {
			_, err := fmt.Sscan(revision, &v.revision)
			require.NoError(t, err)
		}
		var isWrite bool
		v.key, v.value, _ = strings.Cut(access, "=")
		v.key, isWrite = strings.CutSuffix(v.key, ":")
		if isWrite {
			c.writes = append(c.writes, v)
		} else {
			c.reads = append(c.reads, v)
		}
	}
	return c
}

func TestCheckerKnowsAnomalies(t *testing.T) {
	const first = "1 2 ok a:=a0@1 b:=b0@2; "
	cases := []struct {
		name, calls string
		last        uint64
		want        error
	}{
		{"serial", "3 4 ok a=a0@1 a:=a1@3; 5 6 ok a=a1@3 b=b0@2", 3, nil},
		{"a concurrent read is old", "3 6 ok a:=a1@3; 4 5 ok a=a0@1", 3, nil},
		{"stale read", "3 4 ok a:=a1@3; 5 6 ok a=a0@1", 3, errNotSerializable},
		{"a read goes back", "3 8 ok a:=a1@3; 4 5 ok a=a1@3; 6 7 ok a=a0@1", 3, errNotSerializable},
		{"a fresh read is early", "3 8 ok a:=a1@3; 4 5 fresh a=a1@3; 6 7 ok a=a0@1", 3, nil},
		{"a fresh read goes back", "3 8 ok a:=a1@3; 4 5 fresh a=a1@3; 6 7 fresh a=a0@1", 3, errNotMonotonic},
		{"a fresh read is stale", "3 4 ok a:=a1@3; 5 6 fresh a=a0@1", 3, errNotSerializable},
		{"a fresh read of an unknown write is stale", "3 4 unknown a:=a1; 5 6 ok a=a1@3 a:=a2@4; 7 8 fresh a=a1@3", 4, errNotSerializable},
		{"lost update", "3 6 ok a=a0@1 a:=a1@3; 3 6 ok a=a0@1 a:=a2@4", 4, errNotSerializable},
		{"write skew", "3 6 ok b=b0@2 a:=a1@3; 3 6 ok a=a0@1 b:=b1@4", 4, errNotSerializable},
		{"phantom", "3 6 ok x= y= x:=x1@3; 3 6 ok x= y= y:=y1@4", 4, errNotSerializable},
		{"revisions against time", "3 4 ok a:=a1@4; 5 6 ok b:=b1@3", 4, errNotSerializable},
		{"unknown and lost", "3 4 unknown a=a0@1 a:=a1; 5 6 ok a=a0@1", 2, nil},
		{"unknown and late", "3 4 unknown a=a0@1 a:=a1; 5 6 ok a=a0@1; 7 8 ok a=a1@3", 3, nil},
		{"unknown delete, lost", "3 4 unknown a=a0@1 a:=; 5 6 ok a=a0@1 a:=a1@3", 3, nil},
		{"unknown delete, stored", "3 4 unknown a=a0@1 a:=; 5 6 ok a=", 3, nil},
		{"unknown on a stale read", "3 4 ok b:=b1@3; 5 6 unknown b=b0@2 a:=a1; 7 8 ok a=a1@4", 4, errNotSerializable},
		{"unknown and partial", "3 4 unknown a:=a1 b:=b1; 5 6 ok a=a1@3 b=b0@2", 3, errNotSerializable},
		{"unknown and twice", "3 4 unknown a:=a1; 5 6 ok a=a1@3; 7 8 ok a=a1@4", 4, errNotAtMostOnce},
		{"twice", "3 8 ok a:=a1@4; 4 5 ok a=a1@3", 4, errNotAtMostOnce},
		{"twice and unseen", "3 4 ok a:=a1@4", 4, errNotAtMostOnce},
		{"failed but stored", "3 4 discarded a:=a1; 5 6 discarded a=a1@3; 3 4 unknown b:=b1", 3, errNotAtMostOnce},
		{"an old snapshot", "3 4 ok a:=a1@3; 5 6 discarded a=a0@1 b=b0@2", 3, nil},
		{"a part of a commit", "3 4 ok a:=a1@3 b:=b1@4; 5 6 discarded a=a1@3 b=b0@2", 4, errNotASnapshot},
		{"a skipped commit", "3 4 ok a:=a1@3; 5 6 ok b:=b1@4; 7 8 discarded a=a0@1 b=b1@4", 4, errNotASnapshot},
	}
	for _, tc := range cases {
		t.Run(tc.name, func(t *testing.T) {
			h := &history{start: time.Now()}
			for text := range strings.SplitSeq(first+tc.calls, ";") {
				h.calls = append(h.calls, parseCall(t, text))
			}
			assert.ErrorIs(t, h.check(tc.last), tc.want)
		})
	}
}

func TestCheckerAllowsOnlyUnknownCallsToTear(t *testing.T) {
	for batch, want := range map[string]error{"3 4 unknown a:=a1 b:=b1": nil, "3 4 ok a:=a1@3 b:=b1@4": errNotSerializable} {
		h := &history{start: time.Now(), mayTear: true}
		for _, text := range []string{"1 2 ok a:=a0@1 b:=b0@2", batch, "5 6 ok a=a1@3 b=b0@2"} {
			h.calls = append(h.calls, parseCall(t, text))
		}
		assert.ErrorIs(t, h.check(4), want, batch)
	}
}
