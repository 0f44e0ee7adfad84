package buckets

import (
	"github.com/revkv/kv/cmd/kv/internal/backend"
	"github.com/revkv/kv/cmd/kv/internal/bucketinfo"
	"github.com/revkv/kv/cmd/kv/internal/cli"
)

func info(env *cli.Env, c *cli.Command) {
	c.Use = "info <bucket>"
	c.Aliases = []string{"view", "status"}
	c.Short = "Show the configuration and the size of a bucket"
	c.Example = "  kv info Bucket1"
	c.ReadOnly = true
	c.AddFlags("json")
	c.Run = func([]string) error {
		return env.Read(func(b backend.Bucket) error { return bucketinfo.ShowWithEncryption(env, b) })
	}
}
