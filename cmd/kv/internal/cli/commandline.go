package cli

import (
	"os"
	"slices"
	"strings"

	"github.com/revkv/kv/cmd/kv/internal/secret"
	"github.com/revkv/kv/cmd/kv/internal/ui"
)

// Redacted returns a command line with placeholders for its secrets, for use in messages.
func Redacted(args []string) []string {
	hasPassword := os.Getenv(EnvPassword) != "" || slices.ContainsFunc(args, func(arg string) bool {
		return strings.HasPrefix(arg, "--pass")
	})
	redact := func(flag, value string) string {
		switch flag {
		case "--password", "--pass":
			return secret.Password
		case "--token", "--auth":
			return secret.Token
		case "--user":
			if !hasPassword {
				return secret.Token
			}
		case "--server", "-s", "--socks-proxy":
			return secret.Address(value)
		case "--creds", "--nkey", "--tlskey", "--jwt", "--seed":
			if !secret.IsLocation(value) {
				return secret.Other
			}
		}
		return value
	}
	safe := slices.Clone(args)
	for i, arg := range args {
		flag, value, joined := strings.Cut(arg, "=")
		switch {
		case arg == "--":
			return safe
		case i > 0 && redact(args[i-1], arg) != arg:
			safe[i] = redact(args[i-1], arg)
		case joined && redact(flag, value) != value:
			safe[i] = flag + "=" + redact(flag, value)
		case strings.HasPrefix(arg, "-s"):
			safe[i] = "-s" + secret.Address(arg[len("-s"):])
		}
	}
	return safe
}

// CommandLine returns a command line to recommend in a message. It inserts the flags that select
// the current directory or server, before any "--" or "< file".
func (env *Env) CommandLine(words ...string) string {
	var flags []string
	switch {
	case env.DirFlag != "":
		flags = []string{"--dir", env.DirFlag}
	case env.server != "":
		flags = []string{"--server", env.server}
	}
	if !env.traits.IsServer {
		flags = append(flags, slices.Concat(env.givenConnectionFlags()...)...)
	}
	flags = Redacted(flags)
	end := slices.IndexFunc(words, func(word string) bool { return word == "--" || word == FromFile })
	if end < 0 {
		end = len(words)
	}
	return "kv " + ui.Quoted(slices.Insert(words, end, flags...)...)
}

// FromFile is the placeholder for standard input in a recommended command.
const FromFile = "< file"
