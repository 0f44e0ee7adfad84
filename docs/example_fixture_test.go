package docs_test

import (
	_ "embed"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
)

//go:embed testdata/shop.jsonl
var shopExport string

// newShop gives a test its own copy of a fixture, with the settings and the history. An export
// keeps its deadlines, so write keys that expire in the test itself.
func newShop(t *testing.T) *kv.Bucket {
	db := kv.New()
	t.Cleanup(func() { require.NoError(t, db.Close()) })
	b, err := db.Import(t.Context(), strings.NewReader(shopExport))
	require.NoError(t, err)
	return b
}

func TestEachFixtureIsIndependent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		examplePut(t.Context(), newShop(t), "price.tea", "0.00")
		e, err := newShop(t).Get(t.Context(), "price.tea")
		require.NoError(t, err)
		require.Equal(t, "3.50", string(e.Value))
	})
}

func TestFixtureSurvivesConvertedLineEndings(t *testing.T) {
	b, err := kv.New().Import(t.Context(), strings.NewReader(strings.ReplaceAll(shopExport, "\n", "\r\n")))
	require.NoError(t, err)
	var export strings.Builder
	require.NoError(t, b.Export(t.Context(), &export))
	require.Equal(t, shopExport, export.String())
}
