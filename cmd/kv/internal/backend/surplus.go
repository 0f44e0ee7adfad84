package backend

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"strings"

	"github.com/dustin/go-humanize/english"

	"github.com/revkv/kv"
	"github.com/revkv/kv/internal/engine/rule"
)

// Premise returns a token for what a question about b takes for granted: which bucket has the name,
// and its settings. A confirmation holds only while the token is the same. Writes do not change it,
// and neither do the description and the metadata.
func Premise(b Bucket) string {
	return fmt.Sprintf("%d-%s", b.created(), digestOf(b.Config()))
}

// digestOf returns a digest of the settings that decide what a bucket keeps.
func digestOf(cfg kv.Config) string {
	cfg.Description = ""
	cfg.Metadata = nil
	encoded, _ := json.Marshal(cfg) // it has only strings, numbers and booleans
	return fmt.Sprintf("%.8x", sha256.Sum256(encoded))
}

// UnconfirmedLoss describes the revisions that b would lose with the configuration cfg. It includes
// those beyond MaxBytes only if evicts is set. The caller asks the user, opens b again, and repeats
// the call with the token as confirmed. It may apply cfg once the loss is "".
//
// A token covers the kinds of loss that were described, for the same cfg and the same [Premise].
// It does not fix their amounts, or the writes of a service would make the question endless.
func UnconfirmedLoss(ctx context.Context, b Bucket, cfg kv.Config, evicts bool, confirmed string) (loss, token string, _ error) {
	terms := Premise(b) + "-" + digestOf(cfg)
	surplusToken, sizeToken := terms+"-surplus.", terms+"-size."

	exceeds := false
	old := b.Config()
	isNewLimit := cfg.MaxBytes != old.MaxBytes || cfg.Evict && !old.Evict
	if evicts && cfg.MaxBytes > 0 && isNewLimit {
		status, err := b.Status(ctx)
		if err != nil {
			return "", "", err
		}
		exceeds = status.Bytes > cfg.MaxBytes
	}
	coversSize := !exceeds || strings.Contains(confirmed, sizeToken)
	if coversSize && strings.Contains(confirmed, surplusToken) {
		return "", "", nil
	}
	surplus, err := countSurplus(ctx, b, cfg)
	if err != nil || coversSize && surplus == 0 {
		return "", "", err
	}

	var losses []string
	if surplus > 0 {
		losses = append(losses, english.Plural(surplus, "revision", "")+" beyond the new limits")
		token += surplusToken
	}
	if exceeds {
		losses = append(losses, "the oldest revisions that exceed the maximum size")
		token += sizeToken
	}
	return strings.Join(losses, ", and "), token, nil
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
