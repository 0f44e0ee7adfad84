package header

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

type headers = map[string][]string

func TestCopiedHeadersTakeNoRoom(t *testing.T) {
	original := headers{"A": {"1", "\t2"}, "b": {""}, "c": {"x:\ty: z"}}
	for _, copied := range []headers{Copy(original), Over(Copy(original), headers{"b": {""}})} {
		text := Encode(copied)
		require.Len(t, text, len(Encode(original)))
		require.Equal(t, copied, Decode([]byte(text)))
		require.True(t, IsEncoded([]byte(text)))
		require.True(t, MayHaveCopied([]byte(text)))
	}
}

func TestTabInAValueMarksNoCopy(t *testing.T) {
	given := headers{"a": {"x:\ty"}}
	require.Equal(t, given, Decode([]byte(Encode(given))))
}

func TestStoredLinesOfCopiedHeadersKeepTheirMeaning(t *testing.T) {
	text := []byte("Job: 41\r\nRevkv-Copied: Job\r\n\r\n")
	require.True(t, IsEncoded(text))
	require.Equal(t, Copy(headers{"Job": {"41"}}), Decode(text))
}

func TestAnyListOfCopiedHeadersIsKept(t *testing.T) {
	for _, list := range [][]string{{"missing"}, {"b", "a"}, {"a", "a"}, {Copied}, {""}} {
		given := headers{"a": {"1"}, "b": {"2"}, Copied: list}
		require.Equal(t, given, Decode([]byte(Encode(given))))
	}
}

func TestOnlyTheCopiedHeadersOfAUserAreListed(t *testing.T) {
	copied := Copy(headers{"a": {"1"}, "b": {"2"}, Copied: {"a"}, "Nats-A": {"3"}, "Revkv-A": {"4"}, "KV-Operation": {"DEL"}})
	require.Equal(t, []string{"a", "b"}, copied[Copied])
	require.Equal(t, []string{"b"}, Over(copied, headers{"a": {"own"}})[Copied])
	require.NotContains(t, Over(copied, headers{"a": {"own"}, "b": {"own"}}), Copied)
}

func TestCopiedNamesAreSortedAndHaveValues(t *testing.T) {
	names := strings.Split("abcdefghijklmnopqrstuvwxyz", "")
	all := headers{Copied: append([]string{"missing"}, names...)}
	for _, name := range names {
		all[name] = []string{"1"}
	}
	HideCopied(all)
	require.Equal(t, names, CopiedNames(all))
}

func TestOtherTextsAreNotEncoded(t *testing.T) {
	for _, text := range []string{"a:1\r\n\r\n", "a\r\n\r\n", "b: 1\r\na: 1\r\n\r\n", "a: 1\r\na:\t2\r\n\r\n", "a: 1\r\n"} {
		require.False(t, IsEncoded([]byte(text)), "%q", text)
	}
}
