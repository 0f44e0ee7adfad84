package typed_test

import (
	"encoding/json"
	"encoding/json/jsontext"
	"fmt"
	"math/big"
	"net"
	"net/netip"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"
	stduuid "uuid"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/typed"
)

func requireDecodesAsJSON[T any](t *testing.T, data []byte) {
	var want T
	wantErr := json.Unmarshal(data, &want)
	lent := slices.Clone(data)
	got, err := typed.JSON[T]().Decode(lent)
	clear(lent)
	if !reflect.DeepEqual(want, got) || fmt.Sprintf("%T %[1]v", err) != fmt.Sprintf("%T %[1]v", wantErr) {
		require.Failf(t, "the results differ", "%q: got %#v, %v; want %#v, %v", data, got, err, want, wantErr)
	}
}

func FuzzDecodeIsJSONUnmarshal(f *testing.F) {
	type (
		inner struct{ A, K string }
		flat  struct {
			A string
			B string `json:"a"`
			C int8   `json:",string"`
			D time.Duration
			E float32
			F bool
		}
		nested struct {
			A *time.Time
			B []byte
			C []inner
			D [2]int
			E map[string]inner
			F any
			G json.RawMessage
			H *nested
			I chan int
		}
		known struct {
			A stduuid.UUID
			B json.Number
			C *big.Int
			D map[netip.Addr]int
			E net.IP
			F json.Number `json:",string"`
		}
		embedding struct {
			*inner
			Rest map[string]jsontext.Value `json:",embed"`
		}
	)
	values := strings.Fields(`"x" "" "\ud800" "\q" "1" "YQ==" "2026-01-01T1:00:00Z" "2026-01-01T00:00:00Z" "::1" {"::1":1}
		"f81d4fae-7dec-11d0-a765-00a0c91e6bf6" 1 01 1e39 300 true null [] [1,2,3] [1,] [{"A":"x"},{"k":"y"}] {"A":{"K":"y"}}`)
	values = append(values, "\"\xff\"", "")
	for name := range strings.FieldsSeq("A a B b C D E F G H I other") {
		for i, value := range values {
			f.Add(fmt.Appendf(nil, `{"K":"k","%s":%s}`, name, value))
			f.Add(fmt.Appendf(nil, `{"%s":%s,"%[1]s":%[3]s,"K":"k"}`, name, value, values[(i+1)%len(values)]))
		}
	}
	for _, value := range append(values, `{"A":"x"}x`, `{"A":"x"`) {
		f.Add([]byte(value))
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		requireDecodesAsJSON[flat](t, data)
		requireDecodesAsJSON[nested](t, data)
		requireDecodesAsJSON[known](t, data)
		requireDecodesAsJSON[embedding](t, data)
		requireDecodesAsJSON[any](t, data)
	})
}
