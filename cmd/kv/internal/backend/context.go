package backend

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"

	"github.com/nats-io/jsm.go/natscontext"

	"github.com/revkv/kv/cmd/kv/internal/secret"
)

// contextSettings are the fields of a context file. They are edited as JSON, because the options of
// package natscontext can neither remove a setting nor tell a missing address from the default.
type contextSettings map[string]any

func (s contextSettings) text(name string) string {
	text, _ := s[name].(string)
	return text
}

// resolve combines the context, if there is one, with the other options. The library of the nats
// tool interprets the result.
func (o ConnectOptions) resolve() (*natscontext.Context, error) {
	settings, err := readContext(o.Context)
	if err != nil {
		return nil, err
	}
	o.override(settings)
	settings["url"] = strings.Join(splitServers(settings.text("url")), ",")
	if settings.text("url") == "" && settings.text("nsc") == "" {
		if o.DefaultURL == "" {
			return nil, errors.New("no server address is configured")
		}
		settings["url"] = o.DefaultURL
	}
	for _, name := range []string{"creds", "nkey", "user_jwt", "user_seed", "ca", "cert", "key"} {
		if err := checkFileSize(strings.TrimPrefix(settings.text(name), "file://")); err != nil {
			return nil, err
		}
	}
	settings.protectLiterals()
	encoded, err := json.Marshal(settings)
	if err != nil {
		return nil, err
	}
	resolved, err := natscontext.NewFromBytes(encoded)
	if err != nil {
		return nil, err
	}
	return resolved, checkSecretFiles(resolved)
}

// checkFileSize rejects a file that is too large to be read whole. Its reader reports other errors.
func checkFileSize(path string) error {
	const limit = 16 << 20
	if info, err := os.Stat(path); err == nil && info.Size() > limit {
		return fmt.Errorf("%s exceeds %d MiB, the limit for a context, a credential or a certificate", path, limit>>20)
	}
	return nil
}

// readContext reads the context with a name or an absolute path. The name "" has no settings.
func readContext(name string) (contextSettings, error) {
	settings := contextSettings{}
	var data []byte
	var err error
	switch {
	case name == "":
		return settings, nil
	case filepath.IsAbs(name):
		if err := checkFileSize(name); err != nil {
			return nil, err
		}
		data, err = os.ReadFile(name)
	default:
		data, err = natscontext.NewDefaultFileBackend().Load(context.Background(), name)
	}
	if errors.Is(err, natscontext.ErrNotFound) {
		return nil, fmt.Errorf("unknown context %q", name)
	}
	if err != nil {
		return nil, err
	}
	var fields map[string]any
	if err := json.Unmarshal(data, &fields); err != nil {
		return nil, errors.New("the file of the context is not a JSON object") // err quotes it
	}
	for name, value := range fields {
		settings[strings.ToLower(name)] = value // the nats tool ignores case
	}
	return settings, nil
}

// override applies the options to the settings of a context. An identity replaces that of the
// context, so that two are never mixed.
func (o ConnectOptions) override(settings contextSettings) {
	if o.HasIdentity() {
		for _, name := range []string{"user", "password", "token", "creds", "nkey", "user_jwt", "user_seed"} {
			delete(settings, name)
		}
	}
	for name, value := range map[string]string{
		"url": o.URL, "user": o.User, "password": o.Password, "token": o.Token,
		"creds": asFile(o.Creds), "nkey": asFile(o.NKey), "user_jwt": asFile(o.JWT), "user_seed": asFile(o.Seed),
		"ca": asFile(o.TLSCA), "cert": asFile(o.TLSCert), "key": asFile(o.TLSKey),
		"jetstream_domain": o.Domain, "jetstream_api_prefix": o.APIPrefix,
		"inbox_prefix": o.InboxPrefix, "socks_proxy": o.SocksProxy,
	} {
		if value != "" {
			settings[name] = value
		}
	}
	if o.HasIdentity() && settings.text("url") != "" { // nsc would only supply credentials
		delete(settings, "nsc")
	}
	if o.TLSFirst {
		settings["tls_first"] = true
	}
}

// asFile returns the reference to a file if it exists, and any other value unchanged. A name such
// as prod:ann.creds would otherwise be taken for a URI.
func asFile(value string) string {
	if _, err := os.Stat(value); err != nil {
		return value
	}
	return "file://" + value
}

// referenceScheme matches what package natscontext takes for a reference.
var referenceScheme = regexp.MustCompile(`^(?i:env|file|op|nsc|data):`)

// protectLiterals embeds a password or a token that only begins like a reference, such as op:7x.
func (s contextSettings) protectLiterals() {
	for _, name := range []string{"password", "token"} {
		if value := s.text(name); referenceScheme.MatchString(value) && !secret.IsReference(value) {
			s[name] = natscontext.EncodeDataURI([]byte(value))
		}
	}
}

// checkSecretFiles rejects a secret in place of its file, which the error of opening it would quote.
// It skips the files that the context does not use.
func checkSecretFiles(c *natscontext.Context) error {
	for _, file := range []struct {
		content, value string
		used           bool
	}{
		{"user credentials", c.Creds(), c.User() == ""},
		{"nkey", c.NKey(), c.User()+c.Creds() == ""},
		{"TLS key", c.Key(), c.Certificate() != ""},
	} {
		if file.used && file.value != "" && !secret.IsReference(file.value) && !secret.IsLocation(file.value) {
			return fmt.Errorf("the file with the %s does not exist; its name is not shown, "+
				"because it may be the secret itself", file.content)
		}
	}
	return nil
}
