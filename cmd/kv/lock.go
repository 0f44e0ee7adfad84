package main

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/revkv/kv"
	"github.com/revkv/kv/cmd/kv/internal/supervisor"
)

const (
	defaultLockTTL = 30 * time.Second
	// maxLockTTL is the longest TTL of package lease. A longer one overflows the deadline of a key.
	maxLockTTL   = 100 * 365 * 24 * time.Hour
	defaultGrace = 10 * time.Second
	// envFencingToken passes the fencing token to the command.
	envFencingToken = "KV_FENCING_TOKEN"
)

func (a *app) lock(c *command) {
	c.Use = "lock <bucket> <key> -- <command>..."
	c.Short = "Run a command while holding a lock"
	c.Long = `Acquire a lock by creating a key, run a command, and delete the key when the
command and all its descendants have exited. Other processes that lock the same
key wait, also on other machines if they use the same server. So do Go programs
that use package lease.

The key is a lease: it has a TTL and is renewed while the command runs or is
suspended. If it cannot be renewed, the command is terminated before the key
expires. If kv is killed, so is the command. ` + envFencingToken + ` gives the command
a number that is greater than those of all earlier holders.

Keep locks in a bucket of their own. In a directory, a key with a TTL, such as a
lock or the marker that it leaves, makes later writes to that bucket load all
its keys.

Signals are forwarded to the command. After SIGINT, SIGTERM, SIGHUP or SIGQUIT,
processes that outlast --grace are killed. The exit status is the command's.
"kv help locking" has the details.`
	c.Example = "  kv lock Bucket1 nightly -- ./backup.sh\n" +
		"  kv lock Bucket1 nightly --try --ttl 10s -- ./backup.sh\n" +
		"  kv lock Bucket1 nightly --acquire-timeout 5m -- ./backup.sh --full"
	c.staysConnected = true
	ttl := option(c, "ttl", "expire the lock this `duration` after its last renewal (default 30s)", parseTTL)
	grace := option(c, "grace", "kill the command this `duration` after a terminating signal (default 10s)", parseDuration)
	timeout := option(c, "acquire-timeout", "exit with status 4 if the lock is still held after this `duration`", parseDuration)
	try := c.Flags().Bool("try", false, "exit with status 4 if another process holds the lock")
	c.MarkFlagsMutuallyExclusive("try", "acquire-timeout")
	c.protectCommandFlags()
	c.run = func(args []string) error {
		if err := c.checkSeparator(); err != nil {
			return usagef("%w", err)
		}
		if ttl.given && ttl.value < time.Second {
			return usagef("--ttl must be at least 1s")
		}
		if err := kv.CheckKey(args[1]); err != nil {
			return err
		}
		command := args[2:]
		if _, err := supervisor.LookPath(command[0]); err != nil {
			return err
		}
		if !supervisor.IsSpawned() {
			// The arguments of the process, because a.line has no secrets.
			if err := supervisor.Spawn(os.Args[1:], a.ctx.Err); !errors.Is(err, errors.ErrUnsupported) {
				return err
			}
		}
		l := &locker{
			app: a, key: args[1], ttl: min(cmp.Or(ttl.value, defaultLockTTL), maxLockTTL), grace: defaultGrace,
			try: *try || timeout.given && timeout.value == 0, timeout: timeout.value,
		}
		grace.assign(&l.grace)
		return l.run(command)
	}
}

// protectCommandFlags makes checkSeparator also apply if parsing stops early: at an unknown flag,
// and at --help, which would exit with status 0 without running the command.
func (c *command) protectCommandFlags() {
	c.SetFlagErrorFunc(func(_ *cobra.Command, err error) error { return cmp.Or(c.checkSeparator(), err) })
	c.InitDefaultHelpFlag()
	help := c.Flags().Lookup("help")
	help.Value = checkedValue{help.Value, func() error { return c.checkSeparator() }}
}

// A checkedValue is a flag that can be set only if check succeeds.
type checkedValue struct {
	pflag.Value
	check func() error
}

func (v checkedValue) Set(text string) error {
	if err := v.check(); err != nil {
		return err
	}
	return v.Value.Set(text)
}

// checkSeparator rejects a command that has flags but no "--" before it. Both programs can have a
// flag of the same name, and a wrong guess would run the command differently or lock another key.
func (c *command) checkSeparator() error {
	const commandPosition = 3 // after "lock", the bucket and the key
	line := c.app.line
	position := 0
	for i := 0; i < len(line) && line[i] != "--"; i++ {
		switch {
		case isFlagWord(line[i]) && c.takesNextWord(line[i]):
			i++
		case isFlagWord(line[i]):
		case position < commandPosition:
			position++
		case isSeparatedProgram(line[i:]):
			return nil
		case slices.ContainsFunc(line[i:], isFlagWord):
			return c.separatorError(line[:i], line[i:])
		default:
			return nil
		}
	}
	return nil
}

// separatorError suggests a line for each reading of a command with flags.
func (c *command) separatorError(before, command []string) error {
	const problem = "a command with flags needs -- before it"
	line := func(flags, command []string) string {
		return "kv " + quoted(slices.Concat(before, flags, []string{"--"}, command)...)
	}
	own, rest := c.splitOwnFlags(command)
	if len(own) == 0 {
		return fmt.Errorf("%s, and the flags of kv come first: %s", problem, line(nil, command))
	}
	return fmt.Errorf("%s. If all flags are for the command: %s\nIf %s is for kv lock: %s",
		problem, line(nil, command), quoted(own...), line(own, rest))
}

// splitOwnFlags separates the flags that c also has, with their values, from the words of a command.
func (c *command) splitOwnFlags(words []string) (own, rest []string) {
	for len(words) > 0 && words[0] != "--" {
		n := 1
		if c.takesNextWord(words[0]) {
			n++
		}
		if n > len(words) {
			break
		}
		name, _, _ := strings.Cut(words[0], "=")
		if flag := c.flagOf(name); flag != nil && flag.Name != "help" {
			own = append(own, words[:n]...)
		} else {
			rest = append(rest, words[:n]...)
		}
		words = words[n:]
	}
	return own, append(rest, words...)
}

// isSeparatedProgram reports whether "--" stands between a program and its flags, as in "ls -- -l".
// Anywhere else it is probably an argument of the command, as in "git log -- file".
func isSeparatedProgram(command []string) bool {
	return len(command) > 2 && command[1] == "--" && isFlagWord(command[2])
}

func isFlagWord(word string) bool { return len(word) > 1 && word[0] == '-' }

// takesNextWord reports whether a word is a flag whose value is the next word.
func (c *command) takesNextWord(word string) bool {
	flag := c.flagOf(word)
	return flag != nil && flag.NoOptDefVal == ""
}

// flagOf returns the flag that a word names, or nil.
func (c *command) flagOf(word string) *pflag.Flag {
	if name, long := strings.CutPrefix(word, "--"); long {
		return c.Flags().Lookup(name)
	}
	if isFlagWord(word) && len(word) == len("-s") {
		return c.Flags().ShorthandLookup(word[1:])
	}
	return nil
}
