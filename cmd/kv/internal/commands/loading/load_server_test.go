package loading

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/cmd/kv/internal/cli"
	"github.com/revkv/kv/cmd/kv/internal/clitest"
)

func TestLoadIntoFullBucketSweepsOnce(t *testing.T) {
	t.Parallel()
	p := clitest.NewServer(t)
	p.Step("add B --transactions --history 5 --delete-marker-ttl 1h --max-bucket-size 2000")
	var rows strings.Builder
	for i := range 300 {
		fmt.Fprintf(&rows, "k%d=%040d\n", i, i)
	}
	counted, listings := p.Counting("CONSUMER.CREATE")
	assert.Contains(t, counted.Try("load", "B", clitest.TempFile(t, "rows.env", rows.String())).Err, "bucket full")
	assert.Less(t, listings.Load(), int64(10))
}

// A file that is loaded again does not displace the history, also where keys can expire.
func TestServerLoadsOnlyChanges(t *testing.T) {
	url, _ := clitest.Serve(t, filepath.Join(t.TempDir(), "served"))
	require.Zero(t, clitest.RunOn(t, url, "", "add", "B", "--marker-ttl", "1m").Status)
	require.Contains(t, clitest.RunOn(t, url, "a=1\nb=2\nc=3\n", "load", "B").Err, "Loaded 3 keys")
	require.Zero(t, clitest.RunOn(t, url, "", "put", "B", "b", "2", "--ttl", "1h").Status)
	said := clitest.RunOn(t, url, "a=1\nb=2\n", "load", "B", "--delete").Err
	require.Contains(t, said, "Loaded 0 keys into bucket B, deleted 1, and 2 had their value already\n")
}

// What a server would reject is known before the first write.
func TestServerRejectsWholeFiles(t *testing.T) {
	url, _ := clitest.Serve(t, filepath.Join(t.TempDir(), "served"))
	require.Zero(t, clitest.RunOn(t, url, "", "add", "B").Status)
	r := clitest.RunOn(t, url, "key,value\na,1\nb,"+strings.Repeat("x", 2<<20), "load", "B")
	require.Equal(t, cli.StatusFailed, r.Status)
	require.Contains(t, r.Err, "line 3: the value of b has 2097152 bytes")

	dir := filepath.Join(t.TempDir(), "buckets")
	clitest.Done(t, dir, "", "add", "C")
	clitest.Done(t, dir, "", "put", "C", "a", "1")
	clitest.Done(t, dir, "", "put", "C", "b", "1", "--ttl", "24h")
	export := clitest.Done(t, dir, "", "export", "C")
	r = clitest.RunOn(t, url, export, "import", "--into", "B")
	require.Equal(t, cli.StatusFailed, r.Status)
	require.Contains(t, r.Err, "kv edit B --marker-ttl 1s")
	require.Empty(t, clitest.RunOn(t, url, "", "ls", "B").Out)
	r = clitest.RunOn(t, url, export, "import")
	require.Equal(t, cli.StatusFailed, r.Status)
	require.Contains(t, r.Err, "kv add C --marker-ttl 1s")
	require.Equal(t, "B\n", clitest.RunOn(t, url, "", "ls", "--names").Out)
	require.Zero(t, clitest.RunOn(t, url, "", "add", "C", "--marker-ttl", "1m").Status)
	require.Zero(t, clitest.RunOn(t, url, export, "import", "--into", "C").Status)
}
