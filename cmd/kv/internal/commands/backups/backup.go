package backups

import (
	"fmt"
	"io"
	"io/fs"
	"os"
	"strings"

	"github.com/revkv/kv"
	"github.com/revkv/kv/cmd/kv/internal/cli"
	"github.com/revkv/kv/cmd/kv/internal/failure"
	"github.com/revkv/kv/cmd/kv/internal/output"
	"github.com/revkv/kv/cmd/kv/internal/paths"
	"github.com/revkv/kv/cmd/kv/internal/ui"
	repo "github.com/revkv/kv/internal/repository"
)

func backup(env *cli.Env, c *cli.Command) {
	c.Use = "backup <file>"
	c.Short = "Write all buckets to one file, or back them up continuously"
	c.Long = `Write all buckets to a new tar archive, which "kv restore" unpacks. The file -
is standard output. Another process may have the directory open. The archive is
as private as the directory.

With --keep, add a point to a repository instead. That is a directory, which is
created if necessary, with a full copy followed by the changes. Each point can
be restored for at least that time. Older points can be removed, even if they
were saved with a longer --keep. Only the owner can read the files. They are
written once, so rclone or restic can copy them at any time.

With --every, keep adding points until a signal arrives, and then add a last
one. Failures are logged and retried. An idle database gets a point at least
once a minute, or once per interval if that is longer. So a monitor can tell by
the age of the newest point that the backup has stopped or keeps failing: see
"kv help verify".

If a bucket is unreadable, the point keeps its last good state, and the others
are saved. If the database is replaced, as by an empty disk or a wrong --dir,
the earlier points stay until you delete them. Both are reported. If --dir has a
symbolic link that is switched to another existing directory, the backup fails
until you restart it.`
	c.Example = "  kv backup monday.tar\n  kv backup - | gzip > monday.tar.gz\n  kv backup /backups/app --keep 24h --every 1s"
	c.ReadOnly = true
	keep := cli.Option(c, "keep", "write to a repository, and keep each point for this `duration`", cli.ParseTTL)
	every := cli.Option(c, "every", "keep running, and add a point at this `interval`", cli.ParseTTL)
	c.Run = func(args []string) error {
		env.Copies.MovesSettings = true
		switch name := args[0]; {
		case every.Given && !keep.Given:
			return failure.Usagef("--every needs --keep, which says how long points stay in the repository")
		case keep.Given && (name == "" || output.IsStdout(name) || paths.Exists(name) && !paths.IsDirectory(name)):
			return failure.Usagef("--keep needs a directory for the repository, and %s is none", ui.Quoted(name))
		case keep.Given && env.DirKind().IsRefusedAtOnce():
			return failure.Usagef("--keep needs a database directory as --dir, and %s is %v", env.Where(), env.DirKind())
		case keep.Given:
			return env.WithDB(cli.Reading, func(db *kv.DB) error { return savePoints(env, db, name, keep.Value, every.Value) })
		case name != paths.Stdio && repo.Is(name):
			return fmt.Errorf("%s is a repository\nTo add a point, pass the --keep of its other backups, because older points are removed: "+
				"%s --keep <duration>", name, env.CommandLine("backup", name))
		}
		return env.WithDB(cli.Reading, func(db *kv.DB) error { return writeBackup(env, db, args[0]) })
	}
}

func writeBackup(env *cli.Env, db *kv.DB, file string) error {
	names, err := db.BucketNames(env.Ctx)
	if err != nil {
		return err
	}
	err = output.WriteFile(env, "backup", file, segmentBytes(env), func(w io.Writer) error { return db.Backup(env.Ctx, w) })
	if err != nil || output.IsStdout(file) {
		return err
	}
	const maxShown = 10
	if len(names) == 0 || len(names) > maxShown {
		env.UI.Remarkf("It contains %s", ui.Count(len(names), "bucket"))
	} else {
		env.UI.Remarkf("It contains the buckets %s", strings.Join(names, ", "))
	}
	return nil
}

// segmentBytes estimates the size of a backup for the progress bar. DB.Buckets would load all keys.
func segmentBytes(env *cli.Env) (size int64) {
	dir, err := env.Dir()
	if err != nil {
		return 0
	}
	files := os.DirFS(dir)
	segments, _ := fs.Glob(files, "*/*.seg") // the pattern is valid
	for _, name := range segments {
		if info, err := fs.Stat(files, name); err == nil {
			size += info.Size()
		}
	}
	return size
}
