package clitest

import "path/filepath"

// Routes copy a bucket from one place to another, and return the messages of the commands.
var Routes = map[string]func(from, to *Place, bucket string) string{
	"export and import": func(from, to *Place, bucket string) string {
		file := filepath.Join(from.T.TempDir(), "export.jsonl")
		said := from.KV("export", bucket, file).Err
		return said + to.KV("import", file).Err
	},
	"backup and restore": func(from, to *Place, bucket string) string {
		dir, said := from.BackUp(bucket)
		return said + to.Restore(bucket, dir)
	},
	"export --nats and import": func(from, to *Place, bucket string) string {
		dir := filepath.Join(from.T.TempDir(), "backup")
		said := from.KV("export", bucket, "--nats", dir).Err
		return said + to.KV("import", dir).Err
	},
}
