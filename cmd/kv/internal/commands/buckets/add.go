package buckets

import (
	"errors"

	"github.com/spf13/pflag"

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
configuration differs, that is an error.

On a NATS cluster, a new bucket gets three replicas unless --replicas is given.`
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
				return suggestEdit(c, err)
			}
			if err != nil {
				return err
			}
			server.noteEffects(b)
			return bucketinfo.Show(env, b)
		})
	}
}

// suggestEdit adds to an error how to apply the given settings to the existing bucket.
func suggestEdit(c *cli.Command, err error) error {
	env := c.Env
	if fixed := env.GivenFlags(creationFlags...); len(fixed) > 0 {
		return failure.Hint(err, "\"kv edit\" changes its configuration, except for %s.", fixed[0])
	}
	var names []string
	c.Flags().Visit(func(f *pflag.Flag) {
		if f.Name != "json" {
			names = append(names, f.Name)
		}
	})
	given := env.GivenFlags(names...)
	if len(given) == 0 {
		return failure.Hint(err, "To see its configuration: %s", env.CommandLine([]string{"info", env.Bucket}))
	}
	return failure.Hint(err, "To change its configuration: %s", env.CommandLine([]string{"edit", env.Bucket}, given...))
}
