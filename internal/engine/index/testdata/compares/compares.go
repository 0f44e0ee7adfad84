// Package compares has each kind of comparison that TestVersionsAreNotComparedByAddress rejects.
package compares

import (
	"slices"

	"github.com/revkv/kv/internal/engine/index"
)

type alias = index.Version

func wrong(v, w *index.Version, x, y struct{ *alias }) {
	_ = v == w
	_ = x != y
	_ = [1]*alias{v} == [1]*alias{w}
	_ = map[*index.Version]bool{}
	_ = slices.Contains([]*index.Version{v}, w)
	switch v {
	case w:
	}
}

func right(v, w *index.Version) bool {
	return v == nil || v.Is(w) || slices.ContainsFunc([]*index.Version{v}, w.Is)
}
