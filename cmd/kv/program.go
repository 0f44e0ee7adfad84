package main

import (
	_ "embed"

	"github.com/revkv/kv/cmd/kv/internal/cli"
	"github.com/revkv/kv/cmd/kv/internal/commands/backups"
	"github.com/revkv/kv/cmd/kv/internal/commands/buckets"
	"github.com/revkv/kv/cmd/kv/internal/commands/keys"
	"github.com/revkv/kv/cmd/kv/internal/commands/loading"
	"github.com/revkv/kv/cmd/kv/internal/commands/locking"
	"github.com/revkv/kv/cmd/kv/internal/commands/serving"
	"github.com/revkv/kv/cmd/kv/internal/dispatch"
)

// program is the tree of commands.
var program = dispatch.Program{
	About:   about,
	Example: "  kv add Bucket1\n  kv put Bucket1 Key1 Value1\n  kv get Bucket1 Key1",
	Groups: []dispatch.Group{
		{Title: "Keys:", Subjects: []cli.Subject{keys.Subject, locking.Subject}},
		{Title: "Buckets:", Subjects: []cli.Subject{buckets.Subject}},
		{Title: "Files:", Subjects: []cli.Subject{loading.Subject, backups.Subject}},
		{Title: "Programs and browsers:", Subjects: []cli.Subject{serving.Subject}},
	},
	Topics: map[string]string{
		"encryption": encryptionHelp, "limits": limitsHelp, "servers": serversHelp, "sharing": sharingHelp,
	},
	Synonyms: synonyms,
}

//go:embed help/encryption.txt
var encryptionHelp string

//go:embed help/limits.txt
var limitsHelp string

//go:embed help/servers.txt
var serversHelp string

//go:embed help/sharing.txt
var sharingHelp string

const about = `Kv works on Key-Value buckets in a directory. The commands are those of
"nats kv", without a server. Go programs open the directory with
github.com/revkv/kv.

The directory is --dir, or the environment variable KV_DIR, or
$XDG_DATA_HOME/kv, or ~/.local/share/kv (%LocalAppData%\kv on Windows). An empty
KV_DIR is an error, and a relative XDG_DATA_HOME is ignored. Commands that only
read work while another process has the directory open. They also take a backup,
or the files of a stopped NATS server: see "kv help copies".

With --server, KV_SERVER or --context, the commands use a server instead: a
NATS server, "kv serve", or a program that serves its own buckets. The flags for
credentials, TLS and domains are those of "nats".

The exit status is 0 after success, 2 if the command line is invalid, 3 if a key
or bucket does not exist, 4 if it exists or has another revision, and 1 after
any other error. SIGINT, SIGTERM and SIGHUP cancel a command, but SIGHUP does
not under nohup. Except with --raw, output shows binary values in base64, and
escapes control characters.

"kv help" also has the topics copies, edits, encryption, formats, limits,
locking, moves, recovery, rollbacks, servers, sharing and times.`

var synonyms = map[string][]string{
	"add":     {"mkdir", "init"},
	"del":     {"remove", "unset"},
	"export":  {"mv", "move", "rename", "cp", "copy", "clone", "dump"},
	"get":     {"show", "read", "cat", "exists"},
	"history": {"log"},
	"import":  {"mv", "move", "rename", "cp", "copy", "clone"},
	"info":    {"stat", "status", "describe", "count"},
	"load":    {"upload", "insert"},
	"ls":      {"buckets", "dir"},
	"put":     {"set", "write", "store"},
	"refill":  {"recover"},
	"repair":  {"fix", "recover"},
	"revert":  {"rollback", "rewind", "reset"},
	"ui":      {"web", "browse"},
	"verify":  {"check", "fsck"},
	"watch":   {"subscribe", "tail"},
}
