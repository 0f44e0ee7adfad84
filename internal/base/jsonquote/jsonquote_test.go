package jsonquote

import (
	"bytes"
	"encoding/json"
	"math/rand/v2"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/stretchr/testify/require"
)

var pieces = []string{
	"a", "some text", `"`, `\`, `\"`, `\\`, `\n`, `\/`, `\u00e9`, `\x`, "/", "<&>", "\x00", "\b", "\f", "\n", "\r", "\t", "\x1f", "\x7f",
	"é", "€", "😀", "\u2028", "\u2029", "\ufffd", "\xff", "\xe2\x82", "\xed\xa0\x80", strings.Repeat("x", 100),
}

func randomText(random *rand.Rand) string {
	var text strings.Builder
	for range random.IntN(6) {
		text.WriteString(pieces[random.IntN(len(pieces))])
	}
	return text.String()
}

func TestAppendAgreesWithPackageJSON(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	for range 10_000 {
		text := strings.ToValidUTF8(randomText(random), "")
		want := bytes.NewBufferString("before")
		e := json.NewEncoder(want)
		e.SetEscapeHTML(false)
		require.NoError(t, e.Encode(text))
		require.Equal(t, want.String(), string(Append([]byte("before"), text))+"\n")
		require.Equal(t, want.String(), string(Append([]byte("before"), []byte(text)))+"\n")
	}
}

func TestAppendEscapesEachInvalidByte(t *testing.T) {
	require.Equal(t, `"a\ufffd\ufffd\ufffdé\ufffd\ufffd\ufffd"`, string(Append(nil, "a\xff\xe2\x82é\xed\xa0\x80")))
}

func TestCutAgreesWithPackageJSON(t *testing.T) {
	random := rand.New(rand.NewPCG(3, 4))
	accepted := 0
	for range 10_000 {
		data := []byte(`"` + randomText(random) + `"`[:random.IntN(2)] + randomText(random))
		text, rest, ok := Cut(nil, data)
		if !ok {
			require.Empty(t, rest)
			continue
		}
		accepted++
		quoted := data[:len(data)-len(rest)]
		var want string
		require.NoError(t, json.Unmarshal(quoted, &want))
		require.Equal(t, want, string(text))
		appended, _, _ := Cut([]byte("before"), data)
		require.Equal(t, "before"+want, string(appended))
		require.True(t, utf8.Valid(quoted))
	}
	require.Greater(t, accepted, 1000)
}
