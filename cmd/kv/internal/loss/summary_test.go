package loss

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"

	"github.com/revkv/kv"
	"github.com/revkv/kv/internal/outer/onserver"
)

// replica describes the replica of a stream that was created in a second. Its revisions are written
// in consecutive seconds, from firstWrite on.
func replica(created int64, revisions uint64, firstWrite int64) bucketSummary {
	b := bucketSummary{isReplica: true, stream: onserver.Identity{Created: time.Unix(created, 0)}}
	if revisions > 0 {
		b.Status = kv.Status{
			Oldest: 1, OldestCreated: time.Unix(firstWrite, 0),
			Newest: revisions, NewestCreated: time.Unix(firstWrite+int64(revisions)-1, 0),
		}
	}
	return b
}

func TestLossIsJudgedForEachBucket(t *testing.T) {
	quiet, busy := replica(1, 5, 10), replica(1, 50, 10)
	old := summary{"quiet": quiet, "busy": busy}
	tests := map[string]struct {
		start summary
		want  []string
	}{
		"all continue":                          {summary{"quiet": quiet, "busy": replica(1, 60, 10)}, nil},
		"one is empty":                          {summary{"quiet": replica(1, 0, 0), "busy": busy}, []string{"quiet"}},
		"one has passed its old revision":       {summary{"quiet": replica(1, 9, 100), "busy": busy}, []string{"quiet"}},
		"one began before the other was saved":  {summary{"quiet": replica(1, 2, 30), "busy": busy}, []string{"quiet"}},
		"one is empty, and the other went back": {summary{"quiet": replica(1, 0, 0), "busy": replica(1, 40, 10)}, nil},
		"one is another stream":                 {summary{"quiet": replica(2, 0, 0), "busy": busy}, nil},
		"one is new":                            {summary{"quiet": quiet, "busy": busy, "new": replica(2, 1, 100)}, nil},
	}
	for name, test := range tests {
		assert.Equal(t, test.want, test.start.emptied(old), name)
	}
}
