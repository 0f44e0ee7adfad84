package server

import (
	"strings"

	"github.com/revkv/kv/natskv/internal/streamcfg"
)

// withoutDomain maps a subject of any JetStream domain to the local one, as nats-server does for
// its own domain. Other subjects are unchanged.
//
//	$JS.hub.API.STREAM.INFO.KV_B   ->   $JS.API.STREAM.INFO.KV_B
//	$JS.hub.API.$KV.B.key          ->   $KV.B.key
func withoutDomain(subject string) string {
	rest, ok := strings.CutPrefix(subject, "$JS.")
	if !ok {
		return subject
	}
	domain, rest, _ := strings.Cut(rest, ".")
	rest, ok = strings.CutPrefix(rest, "API.")
	switch {
	case !ok || domain == "" || domain == "API":
		return subject
	case strings.HasPrefix(rest, streamcfg.SubjectPrefix):
		return rest
	}
	return "$JS.API." + rest
}
