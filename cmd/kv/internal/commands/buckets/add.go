package buckets

import (
	"errors"

	"github.com/revkv/kv"
	"github.com/revkv/kv/cmd/kv/internal/backend"
	"github.com/revkv/kv/cmd/kv/internal/bucketinfo"
	"github.com/revkv/kv/cmd/kv/internal/cli"
	"github.com/revkv/kv/cmd/kv/internal/failure"
)

func add(env *cli.Env, c *cli.Command) {
	c.Use = "add <bucket>"
	c.Aliases = []string{"new"}
	c.Short = "Create a bucket"
	c.Long = `Create a bucket, and the directory if it does not exist.

If the bucket exists with the same configuration, nothing happens. If its
configuration differs, that is an error.`
	c.Example = "  kv add Bucket1 --history 3 --description \"user settings\"\n" +
		"  kv add Cache1 --max-bucket-size 100MiB --evict --compress"
	configured := addConfig(c)
	server := addServerConfig(c)
	server.addCreationFlags()
	c.AddFlags("json")
	c.Run = func([]string) error {
		return env.WithBackend(cli.Creating, func(p backend.Backend) error {
			b, err := p.CreateBucket(env.Ctx, configured(kv.Config{Bucket: env.Bucket}), server.options...)
			if errors.Is(err, kv.ErrBucketExists) {
				return failure.Hint(err, "To change its configuration, use the same flags with: %s", env.CommandLine("edit", env.Bucket))
			}
			if err != nil {
				return err
			}
			server.noteEffects(b)
			return bucketinfo.Show(env, b)
		})
	}
}
