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

// Losses selects the losses that need a confirmation, besides the revisions that a shorter history or
// TTL removes at once.
type Losses struct {
	Evicted  bool // the revisions beyond MaxBytes
	Expiring bool // the values that a shorter TTL will remove later
}

// UnconfirmedLoss returns the question to ask if b would lose revisions with the configuration cfg.
// The caller asks the user, opens b again, and repeats the call with the token as confirmed. It may
// apply cfg once the question is "".
//
// A token covers the rules in the question, for the same cfg and the same [Premise]. It does not fix
// the amounts, or the writes of a service would make the question endless. But it covers an
// eviction only if the bucket was too large already.
func UnconfirmedLoss(ctx context.Context, b Bucket, cfg kv.Config, also Losses, confirmed string) (question, token string, err error) {
	token = Premise(b) + "-" + digestOf(cfg)
	old := b.Config()
	hasNewSize := also.Evicted && cfg.MaxBytes > 0 && (cfg.MaxBytes != old.MaxBytes || cfg.Evict && !old.Evict)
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
	hasShorterTTL := cfg.TTL > 0 && (old.TTL == 0 || cfg.TTL < old.TTL)
	if hasShorterTTL {
		rules = append(rules, fmt.Sprintf("Each revision expires %s after it was written, so a key that is not written again loses its value.",
			str2duration.String(cfg.TTL)))
	}
	if len(rules) > 0 {
		if losses, err = describeSurplus(ctx, b, cfg, hasShorterTTL && also.Expiring); err != nil {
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

// describeSurplus returns clauses on what the history depth and the TTL of cfg would remove from b at
// once. With later, it also counts the values that have yet to expire.
func describeSurplus(ctx context.Context, b Bucket, cfg kv.Config, later bool) (losses []string, _ error) {
	capacity := rule.Capacity(max(1, int(cfg.History)))
	surplus := 0
	kept := map[string]int{}        // revisions per key
	hasExpired := map[string]bool{} // for each key whose newest revision is a value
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
		delete(hasExpired, e.Key)
		if e.Operation == kv.Put && (expires || later) {
			hasExpired[e.Key] = expires
		}
	}
	emptied := 0
	for _, has := range hasExpired {
		if has {
			emptied++
		}
	}
	if surplus > 0 {
		losses = append(losses, "that removes "+english.Plural(surplus, "revision", ""))
	}
	if emptied > 0 {
		losses = append(losses, english.Plural(emptied, "key loses its value", "keys lose their values"))
	}
	if n := len(hasExpired) - emptied; n > 0 {
		losses = append(losses, english.Plural(n, "value", "")+" will expire later")
	}
	return losses, nil
}
