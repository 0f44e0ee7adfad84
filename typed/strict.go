package typed

import (
	"bytes"
	"encoding/json"
	"encoding/json/jsontext"
	jsonv2 "encoding/json/v2"
	"reflect"
	"unicode/utf8"
)

// json.Marshal accepts invalid UTF-8 and a name that occurs twice, but decoding then returns another
// value. So the codec rejects both, except in raw JSON, which is decoded byte for byte.

var (
	strict = jsonv2.JoinOptions(json.DefaultOptionsV1(), jsontext.AllowInvalidUTF8(false), jsontext.AllowDuplicateNames(false))

	// strictExceptRaw does not check a json.RawMessage, whose names would cost several times as much as
	// writing it (BenchmarkPutRaw). It makes all other values a quarter slower, and many small raw
	// messages twice as slow. So only a type with a raw payload begins with it.
	strictExceptRaw = jsonv2.JoinOptions(strict, jsonv2.WithMarshalers(jsonv2.JoinMarshalers(
		jsonv2.MarshalToFunc(func(enc *jsontext.Encoder, raw *json.RawMessage) error {
			return jsonv2.MarshalEncode(enc, raw, json.DefaultOptionsV1(), jsonv2.WithMarshalers(nil))
		}),
		// A raw message in an interface comes back as strings and maps.
		jsonv2.MarshalFunc(func(p *any) ([]byte, error) { return jsonv2.Marshal(*p, strict) }),
	)))
)

// restType is the type of a field that carries the unknown fields of a struct, which are usually small.
var restType = reflect.TypeFor[map[string]jsontext.Value]()

// marshal is json.Marshal with the checks of options.
//
// Options do not reach the raw JSON that a marshaler writes, or that a struct embeds. So a rejected
// value is still accepted if its JSON survives decoding and encoding. That proves nothing if the JSON
// has U+FFFD, which json.Marshal writes in place of invalid UTF-8.
func marshal(value any, options jsonv2.Options) ([]byte, error) {
	data, rejection := jsonv2.Marshal(value, options)
	if rejection == nil {
		return data, nil
	}
	if options != strictExceptRaw {
		return marshal(value, strictExceptRaw)
	}
	data, err := json.Marshal(value)
	if err != nil || bytes.Contains(data, []byte(string(utf8.RuneError))) {
		return nil, rejection
	}
	decoded := reflect.New(reflect.TypeOf(value))
	if json.Unmarshal(data, decoded.Interface()) != nil {
		return nil, rejection
	}
	if again, _ := json.Marshal(decoded.Elem().Interface()); !bytes.Equal(again, data) {
		return nil, rejection
	}
	return data, nil
}
