package cluster

import (
	"errors"
	"flag"
	"testing"

	"github.com/revkv/kv/natskv"
)

// isCached reports whether database n of a test has a cache.
var isCached = func(n int) bool { return n%2 == 1 }

func init() {
	flag.Func("cache", "the databases of a run that have a cache: `all` or none; by default every other one", func(value string) error {
		if value != "all" && value != "none" {
			return errors.New("it must be all or none")
		}
		isCached = func(int) bool { return value == "all" }
		return nil
	})
}

// cacheIf returns the option for a new cache, or nil.
func cacheIf(t testing.TB, cached bool) natskv.ClusterOption {
	if !cached {
		return nil
	}
	return natskv.ClusterCache(t.TempDir())
}
