package docs_test

import (
	"bytes"
	"encoding/gob"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/kvtest"
	"github.com/revkv/kv/typed"
)

// Order and proto stand in for a generated message and for package proto, so that the library does
// not depend on Protobuf.
type Order struct{ Item string }

var proto gobFormat

type gobFormat struct{}

func (gobFormat) Marshal(m any) ([]byte, error) {
	var data bytes.Buffer
	err := gob.NewEncoder(&data).Encode(m)
	return data.Bytes(), err
}

func (gobFormat) Unmarshal(data []byte, m any) error {
	return gob.NewDecoder(bytes.NewReader(data)).Decode(m)
}

func TestCodecForMessages(t *testing.T) {
	b := kvtest.NewBucket(t, kv.Config{})
	orders := typed.With(b, typed.Codec[*Order]{
		Encode: func(m *Order) ([]byte, error) { return proto.Marshal(m) },
		Decode: func(data []byte) (*Order, error) {
			m := new(Order)
			return m, proto.Unmarshal(data, m)
		},
	})
	_, err := orders.Put(t.Context(), "1", &Order{Item: "tea"})
	require.NoError(t, err)
	e, err := orders.Get(t.Context(), "1")
	require.NoError(t, err)
	require.Equal(t, &Order{Item: "tea"}, e.Value)
}
