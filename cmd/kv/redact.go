package main

import (
	"os"
	"slices"
	"strings"

	"github.com/revkv/kv/cmd/kv/internal/secret"
)

// redacted returns a command line with placeholders for its secrets, for use in messages.
func redacted(args []string) []string {
	hasPassword := os.Getenv(envPassword) != "" || slices.ContainsFunc(args, func(arg string) bool {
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
