package secret

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
)

func TestAddress(t *testing.T) {
	for address, want := range map[string]string{
		"a:4222,b:4222":                  "a:4222,b:4222",
		"ann:pw@a:1,bob:pw@b:2":          "ann:<password>@a:1,bob:<password>@b:2",
		"127.0.0.1:1,token@127.0.0.1:2":  "127.0.0.1:1,<token>@127.0.0.1:2",
		"tls://a, tls://ann:p,w/@:@b":    "tls://a, tls://ann:<password>@b",
		"to/k@en@a":                      "<token>@a",
		"socks5://ann:pw@localhost:1080": "socks5://ann:<password>@localhost:1080",
	} {
		assert.Equal(t, want, Address(address))
	}
}

func TestHide(t *testing.T) {
	for message, want := range map[string]string{
		"open SU" + strings.Repeat("A", 56) + ": missing":                     "open <secret>: missing",
		`scheme of "data:;base64,c2VjcmV0"`:                                   `scheme of "<secret>"`,
		"open -----BEGIN PRIVATE KEY-----\nabc\n-----END PRIVATE KEY-----: x": "open <secret>: x",
		`unknown command "nats://ann:pw@host"`:                                `unknown command "nats://ann:<password>@host"`,
		"ann:pw@127.0.0.1:4222 is one too many":                               "ann:<password>@127.0.0.1:4222 is one too many",
	} {
		assert.Equal(t, want, Hide(message))
		assert.Equal(t, want, Hide(want))
	}
	for _, message := range []string{`key "info@example.com" is invalid`, `key "a@b.c:d"`, "see https://example.com/a", "metadata:a,b"} {
		assert.Equal(t, message, Hide(message))
	}
}
