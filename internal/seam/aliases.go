package seam

import (
	"github.com/revkv/kv/internal/database"
	"github.com/revkv/kv/internal/engine"
	"github.com/revkv/kv/internal/engine/shred"
)

// The types of the lower layers that the door of package kv takes and returns. With these names, the
// command uses that door without importing the engine or the database.
type (
	Backup      = database.Backup
	ShredMarks  = shred.Marks
	HeldShreds  = shred.Held
	ShredFilter = shred.Filter
)

// The special deadline and the flag that a revision can have: see package engine.
const (
	Exempt    = engine.Exempt
	Inherited = engine.Inherited
)
