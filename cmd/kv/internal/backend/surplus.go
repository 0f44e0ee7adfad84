package backend

import (
	"context"
	"time"

	"github.com/revkv/kv"
	"github.com/revkv/kv/internal/rule"
)

// Surplus returns how many revisions of b the history depth and the TTL of cfg would remove.
func Surplus(ctx context.Context, b Bucket, cfg kv.Config) (surplus int, _ error) {
	old := b.Config()
	shorterTTL := cfg.TTL > 0 && (old.TTL == 0 || cfg.TTL < old.TTL)
	if !shorterTTL && cfg.History >= old.History {
		return 0, nil
	}
	capacity := rule.Capacity(max(1, int(cfg.History)))
	kept := map[string]int{} // revisions per key
	for e, err := range b.Watch(ctx, Watch{Pattern: ">", From: 1, MetaOnly: true}) {
		switch {
		case err != nil:
			return 0, err
		case cfg.TTL > 0 && time.Since(e.Created) >= cfg.TTL, kept[e.Key] == capacity:
			surplus++ // this one, or an older one of the key
		default:
			kept[e.Key]++
		}
	}
	return surplus, nil
}
