package message_test

import (
	"testing"

	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/natskv/internal/jserr"
	"github.com/revkv/kv/natskv/internal/serve/message"
	"github.com/revkv/kv/natskv/internal/testutil"
)

// EntryAt finds values and markers, and never the successor of a trimmed revision.
func TestEntryAt(t *testing.T) {
	db := kv.New()
	testutil.Play(t, testutil.NewBucket(t, db, jetstream.KeyValueConfig{}), "a a -b")
	b, err := db.Bucket(t.Context(), "B")
	require.NoError(t, err)
	for revision, want := range []string{0: "", 1: "", 2: "a", 3: "b", 4: ""} {
		e, err := message.EntryAt(t.Context(), b, ">", uint64(revision))
		if want == "" {
			assert.ErrorIs(t, err, jserr.ErrNoMessage, revision)
		}
		assert.Equal(t, want, e.Key, revision)
	}
}

// The last message of several subjects is that of the newest.
func TestLastMessageOfPattern(t *testing.T) {
	_, js := testutil.Connect(t, kv.New())
	b, err := js.CreateKeyValue(t.Context(), jetstream.KeyValueConfig{Bucket: "B"})
	require.NoError(t, err)
	s, err := js.Stream(t.Context(), "KV_B")
	require.NoError(t, err)
	_, err = s.GetLastMsgForSubject(t.Context(), "$KV.B.*")
	require.ErrorIs(t, err, jetstream.ErrMsgNotFound)
	for _, key := range []string{"z", "a", "a.b"} {
		_, err := b.PutString(t.Context(), key, key)
		require.NoError(t, err)
	}
	m, err := s.GetLastMsgForSubject(t.Context(), "$KV.B.*")
	require.NoError(t, err)
	require.Equal(t, "a", string(m.Data))
}
