package clitest

import (
	"io"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/natskv"
)

// PutAll writes values to the key "a", one after the other.
func (s *Service) PutAll(t *testing.T, values ...string) {
	for _, value := range values {
		_, err := s.Bucket.PutString(t.Context(), "a", value)
		assert.NoError(t, err)
	}
}

// Values returns the history of the key "a".
func (s *Service) Values(t *testing.T) (values []string) {
	history, err := s.Bucket.History(t.Context(), "a")
	require.NoError(t, err)
	for _, e := range history {
		values = append(values, string(e.Value))
	}
	return values
}

// A Service holds and shares a directory with the bucket B.
type Service struct {
	Dir    string
	DB     *kv.DB
	Bucket *kv.Bucket
	Shared io.Closer
}

// StartService runs a Service until the test ends.
func StartService(t *testing.T, opts ...kv.OpenOption) *Service {
	t.Helper()
	s := &Service{Dir: filepath.Join(t.TempDir(), "buckets")}
	var err error
	s.DB, err = kv.Open(s.Dir, opts...)
	require.NoError(t, err)
	t.Cleanup(func() { _ = s.DB.Close() })
	s.Bucket, err = s.DB.CreateBucket(t.Context(), kv.Config{Bucket: "B", History: 5})
	require.NoError(t, err)
	s.Shared, err = natskv.Share(s.DB)
	require.NoError(t, err)
	return s
}
