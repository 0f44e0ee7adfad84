package keys

import (
	"os"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/cmd/kv/internal/clitest"
	"github.com/revkv/kv/cmd/kv/internal/ui"
)

func TestNoHintStoresAnArgumentInPlaceOfTheInput(t *testing.T) {
	t.Parallel()
	p := clitest.NewDirectory(t)
	p.Step("add B")
	p.Step("put B app old")
	p.Step("put B app old")
	for step, want := range map[string]string{
		"!update B app 1 < new":   "kv update B app --revision 1 .*< file\n$",
		"!update B app - 1 < new": "omit the -",
		"!create B app - < new":   "omit the -",
		"!update B app 7 1 < new": "kv update B app 7 2 ",
	} {
		assert.Regexp(t, want, p.Step(step), step)
	}
	assert.Contains(t, onTerminal(p, 200, "update B app 2"), "kv update B app <value> --revision 2")
	assert.Equal(t, "old", p.KV("get", "B", "app", "--raw").Out)
}

func TestIgnoredInputIsNoted(t *testing.T) {
	t.Parallel()
	const note = "standard input was ignored"
	p := clitest.NewDirectory(t)
	p.Step("add B")
	assert.Contains(t, p.Step("update B fresh 0 < new"), note)
	assert.NotContains(t, p.Step("put B k 1 < the next line of a loop"), note)
	assert.NotContains(t, onTerminal(p, 200, "put B k -"), note)
	assert.Equal(t, "-", p.KV("get", "B", "k", "--raw").Out)

	null, err := os.Open(os.DevNull)
	require.NoError(t, err)
	defer null.Close()
	assert.False(t, hasInput(&ui.Screen{In: null}))
}
