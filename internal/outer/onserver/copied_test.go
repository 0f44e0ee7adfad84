package onserver

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/internal/base/header"
)

func TestListOfCopiedHeadersIsDroppedOnlyIfItDoesNotFit(t *testing.T) {
	const size = 2 * int64(len(TurnHeader+": copied a\r\n"))
	for room, want := range map[int64][]string{size: {"a", "b"}, size - 1: nil} {
		h := Header(header.Copy(Header{"a": {"1"}, "b": {"2"}}))
		h.DropCopiedAbove(room)
		require.Equal(t, want, h[header.Copied], room)
	}
}
