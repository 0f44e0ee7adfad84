package buckets

import (
	"github.com/revkv/kv"
	"github.com/revkv/kv/cmd/kv/internal/backend"
	"github.com/revkv/kv/cmd/kv/internal/cli"
)

func promote(env *cli.Env, c *cli.Command) {
	c.Use = "promote <bucket>"
	c.Short = "Turn a replica into an ordinary bucket"
	c.Long = `Turn a replica, the local copy of a bucket on a server, into an ordinary bucket.
It keeps all revisions, accepts writes, and stops following the server. Nothing
is sent to the server.`
	c.Example = "  kv promote settings --dir /var/lib/app/buckets"
	c.Run = func([]string) error {
		return env.WithDB(cli.Writing, func(db *kv.DB) error {
			_, err := db.Promote(env.Ctx, env.Bucket)
			return env.MissingBucket(backend.Directory(db), err)
		})
	}
}
