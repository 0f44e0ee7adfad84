package rollback

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/kvundo"
)

func TestRareConflictsShareAGroup(t *testing.T) {
	verdicts := Verdicts{"text": {Conflicts: []string{WholeValue}}}
	for i := range 100 {
		verdicts[fmt.Sprint("k", i)] = kvundo.Verdict{Conflicts: []string{fmt.Sprint("member.", i), "updated"}}
	}
	groups := verdicts.ByField()
	require.Len(t, groups, 20)
	assert.Equal(t, Conflict{Keys: []string{"text"}}, groups[0])
	assert.Equal(t, "updated", groups[1].Field)
	assert.Equal(t, 82, groups[19].More)
	assert.Len(t, groups[19].Keys, 83)
}

func TestReasonOfANewerLibraryCountsAsAnUnknownState(t *testing.T) {
	_, verdicts := split([]kvundo.Verdict{{Key: "a", LeftAlone: "new"}, {Key: "b", LeftAlone: kvundo.Expired}})
	assert.Equal(t, []string{"a"}, verdicts.Left(kvundo.UnknownState))
}
