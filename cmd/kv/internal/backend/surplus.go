package backend

import (
	"context"
	"strings"

	"github.com/dustin/go-humanize/english"

	"github.com/revkv/kv"
	"github.com/revkv/kv/internal/engine/rule"
)

// Loss describes the revisions that b would lose with the configuration cfg, or returns "" if there
// are none. It includes those beyond MaxBytes only if evicts is set.
func Loss(ctx context.Context, b Bucket, cfg kv.Config, evicts bool) (string, error) {
	var losses []string
	surplus, err := countSurplus(ctx, b, cfg)
	if err != nil {
		return "", err
	}
	if surplus > 0 {
		losses = append(losses, english.Plural(surplus, "revision", "")+" beyond the new limits")
	}
	old := b.Config()
	isNewLimit := cfg.MaxBytes != old.MaxBytes || cfg.Evict && !old.Evict
	if evicts && cfg.MaxBytes > 0 && isNewLimit {
		status, err := b.Status(ctx)
		if err != nil {
			return "", err
		}
		if status.Bytes > cfg.MaxBytes {
			losses = append(losses, "the oldest revisions that exceed the maximum size")
		}
	}
	return strings.Join(losses, ", and "), nil
}

// countSurplus returns how many revisions of b the history depth and the TTL of cfg would remove.
func countSurplus(ctx context.Context, b Bucket, cfg kv.Config) (surplus int, _ error) {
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
		case cfg.TTL > 0 && b.Now().Sub(e.Created) >= cfg.TTL, kept[e.Key] == capacity:
			surplus++ // this one, or an older one of the key
		default:
			kept[e.Key]++
		}
	}
	return surplus, nil
}
