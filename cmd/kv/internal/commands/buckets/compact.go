package buckets

import (
	"time"

	"github.com/revkv/kv"
	"github.com/revkv/kv/cmd/kv/internal/backend"
	"github.com/revkv/kv/cmd/kv/internal/cli"
)

func compact(env *cli.Env, c *cli.Command) {
	c.Use = "compact <bucket>"
	c.Short = "Reclaim the space of deleted keys"
	c.Long = `Remove the history of deleted keys, and markers that are older than half an
hour. Then reclaim the disk space of everything that the bucket does not keep.
In a directory, purged and expired values are then gone from the files and from
later backups. That can rewrite the whole bucket.

Keys with a value keep their history, and a marker keeps the name of its key.`
	c.Example = "  kv compact Bucket1 --force"
	c.AddFlags("force")
	c.Run = func([]string) error {
		ask := func(backend.Bucket) error {
			return env.Confirm("Remove the history of all deleted keys in bucket %s?", env.Bucket)
		}
		return env.AskAndWrite(ask, func(_ backend.Backend, b backend.Bucket) error {
			if err := b.PurgeDeletes(env.Ctx, markerAge); err != nil {
				return err
			}
			return b.Compact(env.Ctx)
		}, kv.CompactAt(compactAt))
	}
}

const (
	compactAt = 0.05             // the share of frame overhead that "kv compact" leaves in the files
	markerAge = 30 * time.Minute // younger markers are kept, as in NATS
)
