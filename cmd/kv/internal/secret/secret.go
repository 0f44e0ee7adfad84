// Package secret keeps credentials out of messages, which end up in logs and bug reports.
package secret

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
)

// Placeholders for credentials.
const (
	Password = "<password>"
	Token    = "<token>"
	Other    = "<secret>"
)

// selfEvident matches credentials that can be recognized without knowing where they came from.
var selfEvident = regexp.MustCompile(strings.Join([]string{
	`-----BEGIN (?:[A-Z ]*PRIVATE KEY|[A-Z ]*NKEY SEED|NATS [A-Z ]*JWT)-+(?s:.*-END [A-Z ]+-+|.*)`,
	`(?i:\bdata:[\w/+.;=-]*,)[^\s"']+`,
	`\bS[A-Z2-7]{57}\b`,           // an nkey seed
	`\beyJ[\w-]+\.[\w-]+\.[\w-]*`, // a JWT
}, "|"))

// inText matches an address with credentials in a message. Without a scheme it needs a port, which
// tells it from a key or a mail address.
var inText = regexp.MustCompile(`\b[a-zA-Z]\w*://[^\s"']*@|[^\s"']+@[\w.\[\]:-]+:\d+\b`)

// Hide replaces the credentials that it recognizes in a message with placeholders.
func Hide(message string) string {
	return inText.ReplaceAllStringFunc(selfEvident.ReplaceAllString(message, Other), Address)
}

var (
	scheme = regexp.MustCompile(`^\s*(?:\w+://)?`)
	// nextAddress matches a comma that is unlikely to be a part of a password: one before a
	// scheme, or after a host with its port.
	nextAddress = regexp.MustCompile(`(,)\s*\w+://|(?:@[\w.-]+|\.[\w-]+|\]|localhost):\d+(,)`)
)

// Address returns one or several addresses of servers without their passwords and tokens. The
// addresses need not be valid.
func Address(list string) string {
	if at := nextAddress.FindStringSubmatchIndex(list); at != nil {
		comma := max(at[2], at[4])
		return Address(list[:comma]) + "," + Address(list[comma+1:])
	}
	prefix := scheme.FindString(list)
	end := strings.LastIndex(list, "@")
	if end < 0 {
		return list
	}
	user, _, hasPassword := strings.Cut(list[len(prefix):end], ":")
	if hasPassword && !strings.ContainsAny(user, "@,") {
		return prefix + user + ":" + Password + list[end:]
	}
	return prefix + Token + list[end:]
}

var (
	// external matches a reference to a credential that is stored elsewhere.
	external = regexp.MustCompile(`^(?i:env|file|op|nsc)://`)
	// embedded matches a reference that contains its credential.
	embedded = regexp.MustCompile(`^(?i:data):[\w/+.;=-]*;base64,[^\x00-\x1f]*$`)
	// extension matches the end of a file name. Keys and base64 contain no dots.
	extension = regexp.MustCompile(`\.[a-zA-Z]\w{0,7}$`)
)

// IsReference reports whether a value is a reference that the nats tool resolves to a credential,
// such as env://NAME or data:;base64,c2VjcmV0.
func IsReference(value string) bool {
	return external.MatchString(value) || embedded.MatchString(value)
}

// IsLocation reports whether a value says where a credential is, and so can be shown. People and
// scripts also pass the credential itself where a file is expected.
func IsLocation(value string) bool {
	if _, err := os.Stat(value); err == nil {
		return true
	}
	if strings.Contains(value, "\n") || selfEvident.MatchString(value) {
		return false
	}
	if external.MatchString(value) || extension.MatchString(value) {
		return true
	}
	parent := filepath.Dir(value)
	_, err := os.Stat(parent)
	return err == nil && parent != filepath.Dir(parent) // not "." or "/", which every value has
}
