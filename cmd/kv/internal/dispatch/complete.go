package dispatch

import (
	"context"
	"iter"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/revkv/kv"
	"github.com/revkv/kv/cmd/kv/internal/backend"
	"github.com/revkv/kv/cmd/kv/internal/cli"
)

// complete suggests values for the next argument. A user is waiting, so it limits the time and the
// number of keys, and ignores errors.
func complete(c *cli.Command, args []string, prefix string) (words []string, _ cobra.ShellCompDirective) {
	env := c.Env
	_ = env.LoadKeys(env.Ctx) // without them, there is nothing to offer
	var cancel func()
	env.Ctx, cancel = context.WithTimeout(env.Ctx, 5*time.Second)
	defer cancel()
	switch c.ArgumentName(len(args)) {
	case "file", "new-directory", "command":
		return nil, cobra.ShellCompDirectiveDefault
	case "bucket":
		_ = env.WithBackend(cli.Reading, func(p backend.Backend) (err error) {
			words, err = p.BucketNames(env.Ctx)
			return err
		})
	case "key", "pattern":
		env.Bucket = args[0]
		_ = env.Read(func(b backend.Bucket) error {
			pattern := prefix[:strings.LastIndexByte(prefix, '.')+1] + ">"
			words = keyOffers(env.ListKeys(b, pattern, prefix), prefix)
			return nil
		})
	}
	return words, cobra.ShellCompDirectiveNoFileComp
}

// keyOffers returns the first of some keys, which all have a prefix. A shell inserts the text with
// which all offers begin, so it adds offers until that is no more than all keys have in common.
func keyOffers(keys iter.Seq2[string, error], prefix string) (words []string) {
	const maxKeys = 200
	var offered, all commonPrefix
	for key, err := range keys {
		if err != nil { // the remaining keys are unknown
			return nil
		}
		all.add(key)
		isNeeded := len(words) < maxKeys || !strings.HasPrefix(key, offered.text)
		if isNeeded && kv.CheckKey(key) == nil { // others could contain shell syntax
			words = append(words, key)
			offered.add(key)
		}
		if len(words) >= maxKeys && offered.text == prefix {
			break
		}
	}
	if len(all.text) < len(offered.text) && all.text != "" { // it stands for keys that cannot be offered
		words = append(words, all.text)
	}
	return words
}

// A commonPrefix is the text with which all added keys begin.
type commonPrefix struct {
	text   string
	hasKey bool
}

func (c *commonPrefix) add(key string) {
	if !c.hasKey {
		c.text = key
		c.hasKey = true
	}
	for !strings.HasPrefix(key, c.text) {
		c.text = c.text[:len(c.text)-1]
	}
}
