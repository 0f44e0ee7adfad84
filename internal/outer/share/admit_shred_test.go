package share

import (
	"context"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/internal/testkit/apitest"
)

func TestACheckSeesEachKeyOfAShredOnce(t *testing.T) {
	b := apitest.NewBucket(t, kv.New(), kv.Config{Bucket: "B"})
	apitest.Put(t, b, "a.1", "a.2", "b.1", "c")
	for _, c := range []struct{ patterns, want []string }{
		{[]string{"a.*"}, []string{"a.1", "a.2"}},
		{[]string{"x.>"}, []string{"x.>"}},
		{[]string{"a.>", "*.1", "x.>", "a.2"}, []string{"a.1", "a.2", "b.1", "x.>"}},
	} {
		var seen []string
		check := Check(func(_ context.Context, e kv.Entry) (map[string][]string, error) {
			seen = append(seen, e.Key)
			return nil, nil
		})
		require.NoError(t, check.admitShred(t.Context(), b, c.patterns))
		assert.Equal(t, c.want, seen, c.patterns)
	}
}
