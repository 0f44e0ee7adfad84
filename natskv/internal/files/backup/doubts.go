package backup

import (
	"time"

	"github.com/revkv/kv"
	"github.com/revkv/kv/internal/database/jsonl"
	"github.com/revkv/kv/internal/engine/rule"
	"github.com/revkv/kv/internal/outer/onserver"
)

// DoubtsOf returns the doubts that a stream must record to stand for an export, given its reader after
// the first line, its noted histories, its newest revision, and the time of its oldest one or the zero
// time.
func DoubtsOf(lines *jsonl.Reader, histories *onserver.Histories, cfg *kv.Config, newest uint64, oldest time.Time) onserver.Doubts {
	d := onserver.Doubts{Evicted: lines.EvictedUpTo()}
	// An export omits what its DeleteMarkerTTL implies, but a stream can lose that setting.
	ttl := cfg.DeleteMarkerTTL
	isImplied := ttl > 0 && rule.KeepsHistory(int(cfg.History)) && !oldest.IsZero() && time.Since(oldest) >= ttl
	if lines.HasExpiredMarkers() || isImplied || histories.LosesEnds() {
		d.Markers = newest
	}
	return d
}
