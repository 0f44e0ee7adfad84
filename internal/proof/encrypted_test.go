package proof

import (
	"os"

	"github.com/revkv/kv"
)

// encrypts comes from the environment, which child processes inherit.
var encrypts = os.Getenv("REVKV_ENCRYPTED") != ""

// withKey adds Encrypt to opts if REVKV_ENCRYPTED is set.
func withKey(opts ...kv.OpenOption) []kv.OpenOption {
	if !encrypts {
		return opts
	}
	return append(opts, kv.Encrypt([]byte("the key of the proofs, 32 bytes.")))
}
