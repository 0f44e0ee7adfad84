package ui

import (
	"regexp"
	"strings"
)

// Many messages recommend a command, and some come from the library, which knows no flags. Without
// the key file, such a command would fail, or create a directory that is not encrypted.

// recommendation matches a command line after a colon, or in quotes if it has an argument. The
// groups are the beginning up to the name of the command, and the rest. It also matches the labels
// after which "kv" begins no recommendation.
var recommendation = regexp.MustCompile(`(?m)((?:^Error|^Usage)?: kv [a-z]+)( .*)|("kv [a-z]+)( [^-"\n][^"\n]*")`)

// withKeyFile adds s.KeyFile to the command lines in a message.
func (s *Screen) withKeyFile(message string) string {
	if s.KeyFile == "" {
		return message
	}
	const name = " --key-file"
	flag := name + " " + Quoted(s.KeyFile)
	return recommendation.ReplaceAllStringFunc(message, func(line string) string {
		groups := recommendation.FindStringSubmatch(line)
		command, rest := groups[1]+groups[3], groups[2]+groups[4]
		switch {
		case command[0] != ':' && command[0] != '"', strings.HasSuffix(command, " help"):
			return line
		case strings.Contains(rest, name):
			return strings.Replace(line, name+" <file>", flag, 1)
		}
		return command + flag + rest // other words can follow the command line
	})
}
