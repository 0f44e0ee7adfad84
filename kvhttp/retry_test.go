package kvhttp_test

import (
	"net/http"
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/revkv/kv"
	"github.com/revkv/kv/kvhttp"
)

func TestStatusTellsWhetherToRetry(t *testing.T) {
	assert.Equal(t, http.StatusServiceUnavailable, kvhttp.Status(&kv.BucketError{Err: kv.ErrConflict}))
	assert.Equal(t, http.StatusGatewayTimeout, kvhttp.Status(&kv.BucketError{Err: kv.ErrOutcomeUnknown}))
}
