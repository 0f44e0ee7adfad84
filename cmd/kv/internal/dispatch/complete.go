package dispatch

import (
	"context"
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
	const maxKeys = 200
	env := c.Env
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
			for e, err := range cli.WithPrefix(b.Entries(env.Ctx, pattern, env.LoadingOnly(prefix, kv.MetaOnly())...), prefix) {
				if err != nil || len(words) == maxKeys {
					break
				}
				if kv.CheckKey(e.Key) == nil { // others could contain shell syntax
					words = append(words, e.Key)
				}
			}
			return nil
		})
	}
	return words, cobra.ShellCompDirectiveNoFileComp
}
