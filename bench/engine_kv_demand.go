package bench

import "github.com/revkv/kv"

// .ci/speed omits this file when it builds the benchmarks with a release that lacks the option.

func init() {
	engines["kv-demand"] = func(o options) (engine, error) { return openKVWith(o, kv.LoadOnDemand()) }
}
