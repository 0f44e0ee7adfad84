package seam

import "github.com/revkv/kv/internal/mvcc"

// EngineOf returns the engine of a *kv.Replica.
var EngineOf func(replica any) *mvcc.Engine
