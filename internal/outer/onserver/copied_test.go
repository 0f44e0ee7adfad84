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

func TestListOfCopiedHeadersTravelsInTheTurnHeader(t *testing.T) {
	for _, turn := range [][]string{nil, {"a turn"}} {
		want := Header(header.Clone(Header{"a": {"1"}, header.Copied: {"a"}, TurnHeader: turn}))
		h := Header(header.Clone(want))
		h.PackCopied()
		require.Equal(t, Header{"a": {"1"}, TurnHeader: append(turn, "copied a")}, h)
		h.UnpackCopied()
		require.Equal(t, want, h)
	}
	require.NotPanics(t, Header(nil).UnpackCopied)
}
