package explore_test

import (
	"strconv"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/natskv"
	"github.com/revkv/kv/natskv/explore"
)

const withoutFault = "\nFAILED: end\nTo repeat only this run, set Only: \"no fault\""

func TestStoryShowsTTLsAndExpiries(t *testing.T) {
	story := explore.Story(t, patient, func(t *explore.T) {
		ctx := t.Context()
		cfg := jetstream.KeyValueConfig{Bucket: "jobs", TTL: time.Minute, LimitMarkerTTL: time.Minute}
		b, err := t.Manager("ann").CreateKeyValue(ctx, cfg)
		require.NoError(t, err)
		_, _ = b.PutString(ctx, "job", "1")
		_, _ = b.Create(ctx, "claim", []byte("ann"), jetstream.KeyTTL(30*time.Second))
		time.Sleep(30 * time.Second)
		t.Log("at the deadline")
		_, _ = b.PutString(ctx, "late", "2")
		time.Sleep(time.Minute - time.Second)
		t.Error("end") // before the last key expires
	})
	require.Equal(t, `1 of 1 runs failed. The shortest:
   0.001s  ann puts job=1 in jobs: revision 1, TTL 1m0s
   0.002s  ann creates claim=ann in jobs: revision 2, TTL 30s
  30.002s  claim=ann in jobs expires: it was revision 2
  30.002s  at the deadline
  30.003s  ann puts late=2 in jobs: revision 4, TTL 1m0s
  60.001s  job=1 in jobs expires: it was revision 1`+withoutFault, story)
}

func TestStoryShowsTheTTLsOfACommit(t *testing.T) {
	story := explore.Story(t, patient, func(t *explore.T) {
		b := process(t, "ann", natskv.UpgradeBuckets())
		_, err := b.Apply(t.Context(), kv.PutOp("a", []byte("1"), kv.KeyTTL(time.Second)), kv.PutOp("b", []byte("2")))
		require.NoError(t, err)
		time.Sleep(time.Minute)
		t.Error("end")
	})
	require.Contains(t, story, "ann commits a=1, b=2: revision 2, TTL 1s for a\n")
	require.Contains(t, story, "a=1 expires: it was revision 1"+withoutFault)
}

func TestSimultaneousExpiriesShareALine(t *testing.T) {
	o := explore.Options{Bucket: jetstream.KeyValueConfig{TTL: time.Second}}
	story := explore.Story(t, o, func(t *explore.T) {
		for i := range 100 {
			_, _ = t.Bucket().Put(t.Context(), strconv.Itoa(i), nil)
		}
		time.Sleep(time.Second)
		t.Error("end")
	})
	require.Contains(t, story, "; 96 more"+withoutFault)
}
