package load

import (
	"testing"

	"github.com/stretchr/testify/assert"
)

func TestRestoreNumbers(t *testing.T) {
	const id, next, rounded = "1234567890123456789", "1234567890123456790", "1234567890123456800"
	for name, c := range map[string]struct{ original, edited, want string }{
		"spelling":            {"[1.10,1e2,-0,0.00001,3.00]", "[1.1,100.0,0,1e-05,3.0]", "[1.10,1e2,-0,0.00001,3.00]"},
		"overflow":            {"1e999", "1.7976931348623157e+308", "1e999"},
		"17 digits":           {"0.1", "0.10000000000000001", "0.1"},
		"added zeros":         {"[1.1,2]", "[1.10,2.0]", "[1.10,2.0]"},
		"other magnitude":     {"1.10", "11", "11"},
		"edited last digit":   {id, next, next},
		"other field":         {`{"a":1.0,"b":2}`, `{"a":1,"b":1}`, `{"a":1.0,"b":1}`},
		"moved element":       {"[5," + id + "]", "[" + rounded + "]", "[" + id + "]"},
		"neighbours":          {"[" + id + "," + next + "]", "[" + rounded + "," + rounded + "]", "[" + id + "," + next + "]"},
		"exact neighbour":     {"[" + id + "," + rounded + "]", "[" + next + "]", "[" + next + "]"},
		"ambiguous neighbour": {"[" + id + "," + next + "]", "[" + rounded + "]", ""},
	} {
		got, err := RestoreNumbers([]byte(c.edited), []byte(c.original))
		assert.Equal(t, c.want == "", err != nil, name)
		assert.Equal(t, c.want, string(got), name)
	}
}
