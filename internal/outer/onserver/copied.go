package onserver

import (
	"slices"
	"strings"

	"github.com/revkv/kv/internal/base/header"
)

// In a message, the list [header.Copied] travels as further values of TurnHeader. Processes of the
// previous release can share the bucket. They hide that header, but would refuse to write a value
// again that has an unknown reserved one.

// CopiedPrefix precedes the name of a copied header in a value of TurnHeader.
const CopiedPrefix = "copied "

// CopiedRoom is the part of the [Headroom] of a database's stream that the list of copied headers may use.
const CopiedRoom = Headroom / 2

// DropCopiedAbove omits the list of copied headers if it would take more than room bytes of a message,
// so that each revision can be restored.
func (h Header) DropCopiedAbove(room int64) {
	for _, name := range h[header.Copied] {
		room -= int64(len(TurnHeader + ": " + CopiedPrefix + name + "\r\n"))
	}
	if room < 0 {
		delete(h, header.Copied)
	}
}

// PackCopied prepares the list of copied headers for a message.
func (h Header) PackCopied() {
	for _, name := range h[header.Copied] {
		h[TurnHeader] = append(h[TurnHeader], CopiedPrefix+name)
	}
	delete(h, header.Copied)
}

// UnpackCopied reverses PackCopied.
func (h Header) UnpackCopied() {
	if h[TurnHeader] == nil {
		return
	}
	h[TurnHeader] = slices.DeleteFunc(slices.Clone(h[TurnHeader]), func(value string) bool {
		name, isCopied := strings.CutPrefix(value, CopiedPrefix)
		if isCopied {
			h[header.Copied] = append(h[header.Copied], name)
		}
		return isCopied
	})
	if len(h[TurnHeader]) == 0 {
		delete(h, TurnHeader)
	}
}
