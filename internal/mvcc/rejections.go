package mvcc

import "github.com/revkv/kv/internal/engine"

// Rejections returns the counters of rejected writes, for an adapter that rejects some itself.
func (e *Engine) Rejections() *engine.Rejections { return e.reader.(*engine.Engine).Rejections() }
