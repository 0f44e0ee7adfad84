package typed_test

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// A payload writes its bytes, as the JSON columns of database packages do.
type payload []byte

func (p payload) MarshalJSON() ([]byte, error)     { return p, nil }
func (p *payload) UnmarshalJSON(data []byte) error { return (*json.RawMessage)(p).UnmarshalJSON(data) }

type webhook struct {
	Status string          `json:",omitempty"`
	Body   json.RawMessage `json:",omitempty"`
	Extra  any             `json:",omitempty"`
}

func TestJSONAcceptsRawJSONThatComesBackUnchanged(t *testing.T) {
	type embedding struct {
		Rest json.RawMessage `json:",embed"`
	}
	for _, raw := range []string{`{"a":"cut \ud83d"}`, `{"\udc00":1}`, "{\"a\":\"caf\xe9\"}", `{"a":{"b":1,"b":2}}`} {
		roundTrip(t, webhook{Status: "\ufffd", Body: []byte(raw)}, "{\"Status\":\"\ufffd\",\"Body\":"+raw+`}`)
		roundTrip(t, []*json.RawMessage{new(json.RawMessage(raw)), nil}, `[`+raw+`,null]`)
		roundTrip(t, payload(raw), raw)
		roundTrip(t, embedding{[]byte(raw)}, raw)
		requireEdit(t, `{"status":"open","body":`+raw+`}`, func(w *webhook) { w.Status = "done" }, `{"status":"done","body":`+raw+`}`)

		require.Error(t, encodeError(webhook{Extra: json.RawMessage(raw)}), "an interface does not keep the bytes")
		require.Error(t, encodeError(webhook{Status: "caf\xe9", Body: []byte(raw)}))
	}
	require.Error(t, encodeError(webhook{Body: []byte(`{"a":`)}))
}

// BenchmarkPutRaw puts a raw message with many names.
func BenchmarkPutRaw(b *testing.B) {
	var members []string
	for i := range 5000 {
		members = append(members, fmt.Sprintf(`"k%d":%d`, i, i))
	}
	benchmarkPut(b, "5000 names", webhook{Status: "open", Body: []byte("{" + strings.Join(members, ",") + "}")})
}
