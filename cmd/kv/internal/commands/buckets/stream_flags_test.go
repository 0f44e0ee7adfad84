package buckets

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/cmd/kv/internal/cli"
	"github.com/revkv/kv/cmd/kv/internal/clitest"
)

func TestReplicasFlag(t *testing.T) {
	flags := []string{"-s", clitest.StartNATS(t, "").Addr().String()}
	require.Contains(t, clitest.RunWith(t, flags, "add B --replicas 3").Err, "not supported in non-clustered mode")
	require.Zero(t, clitest.RunWith(t, flags, "add B --replicas 1").Status)
	require.Contains(t, clitest.RunWith(t, flags, "edit B --replicas 3").Err, "not supported in non-clustered mode")
	require.Equal(t, cli.StatusUsage, clitest.RunWith(t, flags, "add B --replicas 0").Status)
}
