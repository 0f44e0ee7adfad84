package main

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"strings"

	"github.com/revkv/kv"
)

func (a *app) backup(c *command) {
	c.Use = "backup <file>"
	c.Short = "Write all buckets to one file"
	c.Long = `Write all buckets to a new tar archive, which "kv restore" unpacks. The file -
is standard output. Another process may have the directory open.`
	c.Example = "  kv backup monday.tar\n  kv backup - | gzip > monday.tar.gz"
	c.run = func(args []string) error {
		return a.withDB(reading, func(db *kv.DB) error {
			buckets, err := db.Buckets(a.ctx)
			if err != nil {
				return err
			}
			var names []string
			size := int64(0)
			for _, st := range buckets {
				names, size = append(names, st.Config.Bucket), size+st.DiskSize
			}
			const most = 10
			switch err = a.writeFile("backup", args[0], size, func(w io.Writer) error { return db.Backup(a.ctx, w) }); {
			case err != nil || isStdout(args[0]):
			case len(names) == 0 || len(names) > most:
				a.ui.Remarkf("It has %s", count(len(names), "bucket"))
			default:
				a.ui.Remarkf("It has the buckets %s", strings.Join(names, ", "))
			}
			return err
		})
	}
}

func (a *app) restore(c *command) {
	c.Use = "restore <file>"
	c.Short = "Unpack a backup into a new directory"
	c.Long = `Unpack a file of "kv backup" into the directory, and check everything. The
directory must be empty or not exist. The file - is standard input. A file that
was compressed with gzip is uncompressed.`
	c.Example = "  kv restore monday.tar --dir /var/lib/app/restored"
	c.run = func(args []string) error {
		dir, err := a.files(creating)
		if err != nil {
			return err
		}
		in, _, err := a.open("restore", args[0])
		if err != nil {
			return err
		}
		switch err = kv.Restore(a.ctx, in, dir); {
		case err == nil:
			a.ui.Remarkf("Restored and checked %s", dir)
		case errors.Is(err, fs.ErrExist):
			return fmt.Errorf("%s is not empty, use --dir to name a new directory", dir)
		case errors.Is(err, kv.ErrCorrupt):
			reason := strings.TrimPrefix(err.Error(), "kv: restore: corrupt: ") // which is not about the directory
			return fmt.Errorf("%s is damaged, or was not written by \"kv backup\": %s\n\"kv import\" reads exports, and backups of a NATS server.", args[0], reason)
		}
		return err
	}
}
