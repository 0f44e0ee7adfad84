package loading

import (
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/revkv/kv/cmd/kv/internal/clitest"
)

func TestOfferSaysWhatItLeavesOut(t *testing.T) {
	t.Parallel()
	p := clitest.NewDirectory(t)
	p.Step("add B")
	const documents = " < a: 1\n---\nb: 2\n"
	assert.Contains(t, p.Step("!load B --format yaml"+documents), "the other documents are left out")
	assert.NotContains(t, p.Step("!load B --format yaml --delete"+documents), "This works")
}

func TestLoadWithATTLNamesThePermanentValues(t *testing.T) {
	t.Parallel()
	p := clitest.NewDirectory(t)
	for _, step := range []string{"add B --history 5", "put B permanent 1", "put B expiring 1 --ttl 1h"} {
		p.Step(step)
	}
	said := p.Step("load B --format env --ttl 1h < permanent=2\nexpiring=2\nnew=2")
	assert.Contains(t, said, "the permanent value of 1 key (permanent), and the history expires")
}
