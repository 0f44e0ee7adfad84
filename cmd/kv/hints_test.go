//go:build unix

package main

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/cmd/kv/internal/clitest"
)

// hintPrelude defines d and s, which run kv on a directory and on a server, and the fixtures.
const hintPrelude = `
d() { kv --dir 'my data' "$@"; }
s() { kv --server "$SERVER" --timeout 1m "$@"; }
save() { d backup 'my points' --keep 1h; }
shop() { d add B --history 5; d put B p.a good; d put B p.a bad; }
points() { d add B; d put B p.a good; save; d put B other 1; d put B p.a bad; save; }
corrupt() { shop; for name in 'my data'/*/MANIFEST; do echo x >"$name"; done; }
store() { cp -R "$STORE" 'my store'; }
expired() {
	until kv get B k --ignore-ttl --dir 'my points'; do # the value can expire before it is saved
		rm -rf 'my data' 'my points'; d add B; d put B k old --ttl 500ms; save
	done
	while d get B k; do :; done
}
`

// hintCases provoke each hint that contains a command. The command follows the string after. Its
// output, followed by that of check, must match want.
var hintCases = []struct{ name, setup, mistake, after, check, want string }{
	{"no directory", "", "d put B k v", `data, "`, "d put B k v", "revision 1"},
	{"no directory and no bucket", "", "d verify", `data, "`, "d put B k v", "revision 1"},
	{"no buckets", "mkdir 'my data'", "d ls", "To create one: ", "d ls -n", "Bucket1\n$"},
	{"directory as bucket", "shop", "kv ls 'my data'", "its buckets: ", "", " B "},
	{"directory as invalid bucket", "shop; kv add C", "kv ls 'my data'", "its buckets: ", "", " B "},
	{"directory as missing bucket", "kv add B --dir data; kv add C", "kv ls data", "its buckets: ", "", " B "},
	{"missing bucket", "shop", "d get C k", "this one: ", "d ls -n", "B\nC\n$"},
	{"missing among many", "for n in a b c d e f g h i j k; do d add $n; done", "d get C k", `see "`, "", " k "},
	{"missing in a point", "points", "kv get C k --dir 'my points' --at now", "\n\"", "", " B "},
	{"bucket second", "shop; d put B k good; d put B k bad", "d revert k B --at 3 --dry-run", "comes first: ", "d get B k --raw", "good.*bad$"},
	{"bucket second in lock", "shop", "d lock job B -- echo -n held", "comes first: ", "", "held"},
	{"lock without separator", "shop", "d lock B job echo -n held", "come first: ", "", "held"},
	{"command second", "shop", "kv B get p.a --raw --dir 'my data'", "comes first: ", "", "^bad$"},
	{"command of nats", "shop", "kv nats kv get B p.a --raw --dir 'my data'", "first word: ", "", "^bad$"},
	{"unknown command", "", "kv frobnicate", "\n\"", "", "Usage"},
	{"flag without command", "", "kv --json", "after it: ", "", `\[\]`},
	{"version", "", "kv version", "version: ", "", "kv version"},
	{"create for add", "", "d create B --ttl 1h", "a bucket: ", "", "Maximum Age: 1h"},
	{"add for edit", "shop", "d add B --history 7 --description 'a b'", "configuration: ", "", "History Kept: 7"},
	{"add again", "shop", "d add B", "configuration: ", "", "History Kept: 5"},
	{"key exists", "shop", "d create B p.a 'a b' --ttl 1h", "the value: ", "d get B p.a --json", "a b.*expires"},
	{"key with a dash", "shop; d put B -- -k 1", "d create B -- -k --v", "the value: ", "d get B --raw -- -k", "--v$"},
	{"password in a value", "shop", "d create B p.a db://u:hunter2@h", "the value: ", "", "^filled\n"},
	{"wrong revision", "shop", "d update B p.a new 1 --ttl 1h", "replace it: ", "d get B p.a --json", "new.*expires"},
	{"wrong revision of input", "shop; printf new >file", "d update B p.a <file", "replace it: ", "d get B p.a --raw", "new$"},
	{"changed before del", "shop", "d del B p.a --revision 1 -f", "To see it: ", "", "good.*bad"},
	{"full bucket", "d add B --max-bucket-size 100", "d put B k $(printf %0200d 0)", "the limit: ", "", "1.0 MiB"},
	{"full of history", "d add B --history 9 --max-bucket-size 500; for n in 1 2 3 4; do d put B k $(printf %0120d 0); done",
		"d put B k $(printf %0120d 0)", "To keep fewer: ", "d put B k $(printf %0120d 0)", "revision 5"},
	{"doomed value", "shop", "d put B p.a brief --ttl 1h", "the key expires: ", "d get B p.a --raw", "bad$"},
	{"pattern in get", "shop", "d get B 'p.*' --at 1", "purge: ", "", "good"},
	{"keys below a dot", "shop", "d ls B p --at 1 --display-value", "below it: ", "", "good"},
	{"keys below a slash", "shop; d put B a/b 1", "d ls B a/", "below it: ", "", "^a/b\n$"},
	{"split time", "shop", "d revert B 'p.>' --at 2100-01-01 00:02:11 --dry-run", "quotes: ", "", "2100-01-01.*Nothing is different"},
	{"unproved time", "points; d put B p.a worse", "d revert B --from 'my points' --at 2100-01-01", "later writes: ", "d get B p.a --raw", "bad$"},
	{"split time in get", "shop", "d get B p.a --at=2100-01-01 00:02 UTC --raw", "quotes: ", "", "^Note: [^\n]*00:02 UTC. is in the future[^\n]*\nbad$"},
	{"split time as a key", "shop", "d history B --since 2001-01-01 00:02", "quotes: ", "", "good.*bad"},
	{"time as revision", "points; d put B p.a worse", "d revert B p.a now --from 'my points' --dry-run", "For a time: ", "d get B p.a --raw", "bad.*worse$"},
	{"date as revision", "shop", "d revert B p.a 2100-01-01 00:02 --dry-run", "For a time: ", "", "00:02. is in the future"},
	{"pattern with revision", "shop", "d revert B 'p.>' 1", "the bucket: ", "d get B p.a --raw", "good$"},
	{"pattern in undo", "shop", "d undo B 'p.>'", "the moment: ", "", "good.*bad"},
	{"revision with --from", "points", "d revert B p.a 1 --from 'my points'", "revision 1: ", "d get B p.a --raw", "good$"},
	{"saved revision", "points; kv add B", "kv history B --dir 'my points'", "at a revision: ", "kv get B p.a --raw", "good$"},
	{"saved revision with KV_DIR", "points; d put B p.a worse", "KV_DIR='my points' kv history B", "at a revision: ", "d get B p.a --raw", "good$"},
	{"undo of revert", "shop", "d revert B --prefix p. --at 1 -f", "undo that: ", "d get B p.a --raw", "bad$"},
	{"short history", "points", "d undo B p.a", "from now on: ", "", "History Kept: 5"},
	{"trimmed", "points; d put B p.a worse", "d revert B p.a --at 1 --dry-run", "a backup: ", "d get B p.a --raw", "bad.*worse$"},
	{"trimmed in a point", "points", "kv get B p.a --revision 2 --dir 'my points'", "all points: ", "", "good.*bad"},
	{"diff of a deleted key", "points; d del B p.a -f; save", "kv diff B p.a 1 --dir 'my points'", "earlier one: ", "", "good"},
	{"expired values", "expired", "kv export B --dir 'my points'", "expired values: ", "", "(?m)^k$"},
	{"expired revision", "expired", "kv diff B k 1 --dir 'my points'", "its value: ", "", "old"},
	{"point without --keep", "points", "d backup 'my points'", "other backups: ", "", "point"},
	{"write to a repository", "points", "kv put B k v --dir 'my points'", "its buckets: ", "kv get B p.a --raw --dir 'my copy'", "bad$"},
	{"write to an archive", "shop; d backup 'my tar'", "kv put B k v --dir 'my tar'", "its buckets: ", "kv get B p.a --raw --dir 'my copy'", "bad$"},
	{"write to a stream", "shop; d export B --nats 'my stream'", "kv put B k v --dir 'my stream'", "its bucket: ", "kv get B p.a --raw --dir 'my copy'", "bad$"},
	{"corrupt", "corrupt", "d get B p.a", `corruption, and "`, "kv verify --dir 'my copy'", "No damage"},
	{"corrupt in verify", "corrupt", "d verify", `is corrupt, "`, "kv verify --dir 'my copy'", "No damage"},
	{"corrupt source", "corrupt; kv add B", "kv revert B --from 'my data'", "this copy: ", "kv verify --dir 'my copy'", "No damage"},
	{"lost marker", "shop; rm 'my data/REVKV'", "d ls", "new directory: ", "kv get B p.a --raw --dir 'my copy'", "bad$"},
	{"load without bucket", "shop; echo k=v >'my file.env'", "d load 'my file.env'", "is missing: ", "d get B k --raw", "v$"},
	{"load with bucket second", "shop; echo k=v >'my file.env'", "d load 'my file.env' B", "comes first: ", "d get B k --raw", "v$"},
	{"load with bucket as --dir", "kv add B --dir B; echo k=v >a.env", "kv load a.env --dir B B", "comes first: ", "kv get B k --raw --dir B", "v$"},
	{"load with invalid keys", `shop; echo '{"a@b":"v"}' >'my file.json'`, "d load B 'my file.json'", "works:\n  ", "d get B a=40b --raw", "v$"},
	{"list of corruption", "corrupt", "d get B p.a", "\n\"", "", "Damage"},
	{"replica", `cp -R "$REPLICA" 'my data'`, "d put B k v", "ordinary bucket: ", "d put B k v", "revision 1"},
	{"backup of an account", "shop; mkdir 'my account'; d export B --nats 'my account/KV_B'", "kv import 'my account'", "for example: ", "kv get B p.a --raw", "bad$"},
	{"missing in a store", "store", "kv get C k --dir 'my store'", "\n\"", "", " B "},
	{"write to a store", "store", "kv put B k v --dir 'my store'", "its buckets: ", "kv get B k --raw --dir 'my copy'", "stored$"},
	{"corrupt store", "store; rm 'my store'/jetstream/*/streams/KV_B/meta.inf", "kv get B k --dir 'my store'", "new directory: ", "kv get B k --raw --dir repaired", "stored$"},
	{"packed store", "store; tar -cf 'my tar' 'my store'", "kv ls --dir 'my tar' 2>message || true; sed -n 's/^Unpack it: //p' message | sh; cat message", "its buckets: ", "", " B "},
	{"import without transactions", "d add X; d export X file", "s import file", "allow them: ", "", "Bucket X"},
	{"TTL on a server", "s add T", "s put T k v --ttl 1h", "on a server: ", "s put T k v --ttl 1h", "revision 1"},
	{"raised TTL", "s add R --history 2 --marker-ttl 2h", "s put R k v --ttl 1h", "shorter TTLs: ", "", "Marker TTL: 1s"},
	{"import of TTLs", "d add I; d put I k v --ttl 1h; d export I file", "s import file", "bucket first: ", "s import file --into I; s get I k --raw", "v$"},
	{"new key on a server", "s add N; s put N k 1; s put N k 2", "s undo N k", "If it was: ", "s history N k", "DELETE"},
}

// placeholders are the values that only the user can choose.
var placeholders = strings.NewReplacer("<bucket>", "B", "<value>", "filled", "<size>", "1MiB", "<n>", "2", "<duration>", "1h",
	"<revision>", "2", "<directory>", "my data", // the hint has the quotes
	"<backup>", "'my points'", "<new-directory>", "'my copy'", "<new directory>", "'my copy'")

// stoppedStore returns the store of a server with the bucket B.
func stoppedStore(t *testing.T) string {
	dir := t.TempDir()
	server := clitest.StartNATSIn(t, dir, "")
	clitest.MustRunOn(t, server.ClientURL(), "add B", "put B k stored")
	clitest.StopNATS(server)
	return clitest.CopyOfStore(t, dir)
}

// replicaDirectory returns a directory in which the bucket B is a replica.
func replicaDirectory(t *testing.T) string {
	dir := t.TempDir()
	db, err := kv.Open(dir)
	require.NoError(t, err)
	replica, err := db.NewReplica(t.Context(), kv.Config{Bucket: "B"}, []byte("{}"))
	require.NoError(t, err)
	require.NoError(t, replica.Publish())
	require.NoError(t, db.Close())
	return dir
}

func TestSuggestedCommandsRunWhenPasted(t *testing.T) {
	fixtures := []string{"SERVER=" + clitest.StartNATS(t, "").ClientURL(), "STORE=" + stoppedStore(t), "REPLICA=" + replicaDirectory(t)}
	for _, c := range hintCases {
		t.Run(c.name, func(t *testing.T) {
			dir := filepath.Join(t.TempDir(), "my work")
			require.NoError(t, os.Mkdir(dir, 0o700))
			shell := func(script string) string {
				cmd := exec.CommandContext(t.Context(), "sh", "-ec", hintPrelude+script)
				cmd.Dir = dir
				cmd.Env = append(os.Environ(), "KV_SERVER=", "KV_DIR="+filepath.Join(dir, "default"))
				cmd.Env = append(cmd.Env, fixtures...)
				out, err := cmd.CombinedOutput()
				require.NoError(t, err, "%s\n%s", script, out)
				return string(out)
			}
			shell(c.setup)
			message := shell(c.mistake + " || true")
			match := regexp.MustCompile(regexp.QuoteMeta(c.after) + `(kv [^"\n]*)`).FindStringSubmatch(message)
			require.NotNil(t, match, message)
			line := placeholders.Replace(match[1])
			if strings.HasPrefix(line, "kv revert ") || strings.HasPrefix(line, "kv del ") || c.name == "full of history" {
				line += " --force" // there is no terminal to confirm on
			}
			if strings.HasPrefix(line, "kv verify ") || strings.HasPrefix(line, "kv repair ") && strings.HasPrefix(c.name, "corrupt") {
				line = "! " + line + " || exit 1" // it reports the corruption
			}
			require.Regexp(t, "(?s)"+c.want, shell(line+"\n"+c.check), line)
		})
	}
}
