package backend

import (
	"errors"
	"regexp"
	"strings"

	"github.com/nats-io/nats.go"
)

// jwtSyntax matches three parts in base64url, of which the first is a JSON object.
var jwtSyntax = regexp.MustCompile(`^ey[\w=-]+\.[\w=-]+\.[\w=-]*\s*$`)

// requireJWT is an option that keeps the client from sending anything but a JWT as one. If the client
// does not find the JWT in a file of credentials, it sends the seed or the whole file instead. The
// client reads the file again for each reconnect, so each result is checked.
func requireJWT(o *nats.Options) error {
	read := o.UserJWT
	if read == nil {
		return nil
	}
	o.UserJWT = func() (string, error) {
		text, err := read()
		if err == nil && !jwtSyntax.MatchString(text) {
			return "", noJWTError(text)
		}
		return text, err
	}
	_, err := o.UserJWT()
	return err
}

// noJWTError explains the text that the client has taken for a JWT. It quotes nothing of it.
func noJWTError(text string) error {
	const layout = "the JWT must stand alone between its BEGIN and END lines, without blank lines or trailing spaces"
	if strings.Contains(text, "BEGIN NATS USER JWT") {
		return errors.New("the credentials cannot be read: " + layout)
	}
	return errors.New("the credentials do not begin with a JWT: pass a file that has only a seed with --nkey; in a file for --creds, " + layout)
}
