package server

import (
	"testing"

	"github.com/stretchr/testify/assert"
)

func TestWithoutDomain(t *testing.T) {
	assert.Equal(t, "$JS.API.INFO", withoutDomain("$JS.hub.API.INFO"))
	assert.Equal(t, "$KV.B.a.b", withoutDomain("$JS.hub.API.$KV.B.a.b"))
	for _, subject := range []string{
		"$JS.API.INFO", "$JS.API.API.INFO", "$JS..API.INFO", "$JS.hub.API", "$JS.ACK.KV_B.API.1", "$KV.hub.API.k", "JS.hub.API.INFO",
	} {
		assert.Equal(t, subject, withoutDomain(subject))
	}
}
