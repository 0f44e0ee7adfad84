package buckets

import (
	"github.com/revkv/kv"
	"github.com/revkv/kv/cmd/kv/internal/backend"
	"github.com/revkv/kv/cmd/kv/internal/bucketinfo"
	"github.com/revkv/kv/cmd/kv/internal/cli"
)

func edit(env *cli.Env, c *cli.Command) {
	c.Use = "edit <bucket>"
	c.Short = "Change the configuration of a bucket"
	c.Long = `Change the configuration of a bucket. Settings without a flag are unchanged.

If a shorter history, a shorter TTL or eviction removes revisions, the command
asks first.`
	c.Example = "  kv edit Bucket1 --history 10 --ttl 24h"
	configured := addConfig(c)
	server := addServerConfig(c)
	c.AddFlags("force", "json")
	c.Run = func([]string) error {
		err := env.Read(func(b backend.Bucket) error {
			return confirmLimits(env, b, backend.WithFields(configured(b.Config()), server.options))
		})
		if err != nil {
			return err
		}
		return env.WithBucket(cli.Writing, func(p backend.Backend, b backend.Bucket) error {
			b, err := p.UpdateBucket(env.Ctx, configured(b.Config()), server.options...)
			if err != nil {
				return err
			}
			server.noteEffects(b)
			return bucketinfo.Show(env, b)
		})
	}
}

// confirmLimits asks for confirmation if a new configuration would remove revisions.
func confirmLimits(env *cli.Env, b backend.Bucket, cfg kv.Config) error {
	if env.Force {
		return nil
	}
	// Scripts rely on lowering the limit of an evicting stream without --force.
	isScripted := env.OnServer() && b.Config().Evict && !env.UI.InTerminal
	loss, err := backend.Loss(env.Ctx, b, cfg, cfg.Evict && !isScripted)
	if err != nil || loss == "" {
		return err
	}
	return env.Confirm("Remove %s from bucket %s?", loss, env.Bucket)
}
