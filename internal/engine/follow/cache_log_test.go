package follow

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/internal/filelog"
)

type markerTTLLog struct {
	filelog.Cache
	ttl time.Duration
}

func (l *markerTTLLog) SetMarkerTTL(ttl time.Duration) { l.ttl = ttl }

func TestMarkerTTLReachesTheCurrentLog(t *testing.T) {
	var l replaceableLog
	current := new(markerTTLLog)
	l.current.Store(new(filelog.Cache(current)))
	l.SetMarkerTTL(time.Hour)
	require.Equal(t, time.Hour, current.ttl)
}
