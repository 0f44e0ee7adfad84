package archive

import (
	"bytes"
	"testing"

	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/require"
)

// A backup in the older format keeps its messages across blocks and gaps, and its last sequence.
func TestTarWriter(t *testing.T) {
	const last = 10 * maxBlockSpan
	large := make([]byte, blockSize/2)
	for _, messages := range [][]Message{nil, {
		{Subject: "a", Sequence: 3, Time: 1, Data: large},
		{Subject: "b", Sequence: 4, Time: 2, Header: []byte("NATS/1.0\r\nA: 1\r\n\r\n"), Data: large},
		{Subject: "a", Sequence: 2 * maxBlockSpan, Time: 3, Data: []byte{}},
	}} {
		var file bytes.Buffer
		w, err := NewTarWriter(&file, jetstream.StreamConfig{Name: "KV_B"}, last)
		require.NoError(t, err)
		for _, m := range messages {
			require.NoError(t, w.Write(&m))
		}
		require.NoError(t, w.Close())

		r, err := Open(t.Context(), "backup", bytes.NewReader(file.Bytes()), Options{})
		require.NoError(t, err)
		require.EqualValues(t, last, r.Last())
		var read []Message
		require.NoError(t, r.Each(func(m *Message) error {
			read = append(read, Message{m.Subject, m.Sequence, m.Time, bytes.Clone(m.Header), bytes.Clone(m.Data)})
			return nil
		}))
		require.Equal(t, messages, read)
	}
}
