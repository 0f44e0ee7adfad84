package backend

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"strings"

	"github.com/dustin/go-humanize"
	"github.com/dustin/go-humanize/english"
	"github.com/xhit/go-str2duration/v2"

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

// UnconfirmedLoss returns the question to ask if b would now lose revisions with the configuration cfg.
// That includes those beyond MaxBytes only if evicts is set. The caller asks the user, opens b again,
// and repeats the call with the token as confirmed. It may apply cfg once the question is "".
//
// A token covers the rules in the question, for the same cfg and the same [Premise]. It does not fix
// the amounts, or the writes of a service would make the question endless. But it covers an
// eviction only if the bucket was too large already.
func UnconfirmedLoss(ctx context.Context, b Bucket, cfg kv.Config, evicts bool, confirmed string) (question, token string, err error) {
	token = Premise(b) + "-" + digestOf(cfg)
	old := b.Config()
	hasNewSize := evicts && cfg.MaxBytes > 0 && (cfg.MaxBytes != old.MaxBytes || cfg.Evict && !old.Evict)
	var excess int64
	if hasNewSize {
		status, err := b.Status(ctx)
		if err != nil {
			return "", "", err
		}
		excess = status.Bytes - cfg.MaxBytes
	}
	if excess > 0 {
		token += "-size"
	}
	if strings.HasPrefix(confirmed, token) {
		return "", "", nil
	}
	var rules, losses []string
	if history := max(1, int(cfg.History)); history == 1 && old.History > 1 {
		rules = append(rules, "Each key keeps only its newest revision.")
	} else if history < int(old.History) {
		rules = append(rules, fmt.Sprintf("Each key keeps only its %d newest revisions.", history))
	}
	if cfg.TTL > 0 && (old.TTL == 0 || cfg.TTL < old.TTL) {
		rules = append(rules, fmt.Sprintf("Each revision expires %s after it was written, so a key that is not written again loses its value.",
			str2duration.String(cfg.TTL)))
	}
	if len(rules) > 0 {
		if losses, err = describeSurplus(ctx, b, cfg); err != nil {
			return "", "", err
		}
	}
	if hasNewSize {
		rules = append(rules, "The oldest revisions that exceed the maximum size are removed, so keys can lose their values.")
	}
	if excess > 0 {
		losses = append(losses, "the bucket is "+humanize.IBytes(uint64(excess))+" too large")
	}
	if len(losses) == 0 {
		return "", "", nil
	}
	return fmt.Sprintf("%s As of now, %s. This cannot be undone. Change bucket %s?",
		strings.Join(rules, " "), strings.Join(losses, ", and "), b.Name()), token, nil
}

// describeSurplus returns clauses on what the history depth and the TTL of cfg would remove from b.
func describeSurplus(ctx context.Context, b Bucket, cfg kv.Config) (losses []string, _ error) {
	capacity := rule.Capacity(max(1, int(cfg.History)))
	surplus := 0
	kept := map[string]int{}     // revisions per key
	emptied := map[string]bool{} // the keys whose newest revision is a value that expires
	for e, err := range b.Watch(ctx, Watch{Pattern: ">", From: 1, MetaOnly: true}) {
		if err != nil {
			return nil, err
		}
		expires := cfg.TTL > 0 && b.Now().Sub(e.Created) >= cfg.TTL
		if expires || kept[e.Key] == capacity {
			surplus++ // this one, or an older one of the key
		} else {
			kept[e.Key]++
		}
		delete(emptied, e.Key)
		if expires && e.Operation == kv.Put {
			emptied[e.Key] = true
		}
	}
	if surplus > 0 {
		losses = append(losses, "that removes "+english.Plural(surplus, "revision", ""))
	}
	if len(emptied) > 0 {
		losses = append(losses, english.Plural(len(emptied), "key loses its value", "keys lose their values"))
	}
	return losses, nil
}
