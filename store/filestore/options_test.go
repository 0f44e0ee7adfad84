package filestore

import (
	"log/slog"
	"reflect"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/internal/disk"
	"github.com/revkv/kv/store/filestore/vfs"
)

func TestDocumentedConstantsAreThoseInEffect(t *testing.T) {
	assert.Equal(t, disk.DefaultSegmentSize, DefaultSegmentSize)
	assert.Equal(t, disk.MinSegmentSize, MinSegmentSize)
	assert.Equal(t, disk.MaxSegmentSize, MaxSegmentSize)
	assert.Equal(t, disk.DefaultGarbage, DefaultGarbage)
}

func TestEveryOptionReachesTheImplementation(t *testing.T) {
	opts := Options{
		FS:          vfs.OS{},
		Sync:        SyncEvery(time.Minute),
		SegmentSize: MinSegmentSize,
		Garbage:     0.5,
		LockTimeout: time.Second,
		Log:         slog.Default(),
		ReadOnly:    true,
	}
	converted := reflect.ValueOf(opts.disk())
	for field, value := range reflect.ValueOf(opts).Fields() {
		require.False(t, value.IsZero(), "set %s in this test", field.Name)
		assert.EqualValues(t, value.Interface(), converted.FieldByName(field.Name).Interface(), field.Name)
	}
}
