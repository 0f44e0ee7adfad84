package backend

import (
	"strings"

	"github.com/revkv/kv/cmd/kv/internal/failure"
	"github.com/revkv/kv/cmd/kv/internal/secret"
)

// CheckAddress rejects addresses that the client accepts although no server can have them.
func CheckAddress(url string) error {
	switch {
	case strings.HasPrefix(url, "http://"), strings.HasPrefix(url, "https://"):
		return failure.Usagef("%s is the address of a web page: that of a server looks like 127.0.0.1:4222", secret.Address(url))
	case strings.HasSuffix(url, ":"): // the client would use its default port
		return failure.Usagef("%s has no port", secret.Address(url))
	}
	return nil
}
