//go:build unix

package copies_test

import (
	"context"
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	natsserver "github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/cmd/kv/internal/cli"
	"github.com/revkv/kv/cmd/kv/internal/clitest"
	"github.com/revkv/kv/cmd/kv/internal/copies"
	"github.com/revkv/kv/internal/testkit/testsize"
)

// storedRevision returns the newest revision in the member's own replica of a bucket, or 0.
func storedRevision(n *clitest.ClusterNode, bucket string) uint64 {
	info, err := n.Server.Jsz(&natsserver.JSzOptions{Accounts: true, Streams: true})
	if err != nil {
		return 0
	}
	for _, account := range info.AccountDetails {
		for _, stream := range account.Streams {
			if stream.Name == "KV_"+bucket {
				return stream.State.LastSeq
			}
		}
	}
	return 0
}

// storesOfCluster returns the store_dir of each member of a stopped cluster. The first has missed
// the revisions 3 to 5 of the bucket shop. Only one member has the bucket flags.
func storesOfCluster(t *testing.T) (stores []string, hasFlags []bool) {
	nodes := clitest.StartCluster(t)
	conn, err := nats.Connect(nodes[1].Server.ClientURL(), nats.Timeout(clitest.ClusterPatience), nats.MaxReconnects(-1))
	require.NoError(t, err)
	defer conn.Close()
	js, err := jetstream.New(conn)
	require.NoError(t, err)
	for _, cfg := range []jetstream.KeyValueConfig{{Bucket: "shop", Replicas: 3}, {Bucket: "flags", Replicas: 1}} {
		clitest.Persist(t, func(ctx context.Context) error {
			_, err := js.CreateKeyValue(ctx, cfg)
			return err
		})
	}
	// write returns once some members have stored a revision. An empty value deletes the key.
	write := func(bucket string, revision uint64, key, value string, members int) {
		clitest.Persist(t, func(ctx context.Context) error {
			m := nats.NewMsg("$KV." + bucket + "." + key)
			m.Data = []byte(value)
			if value == "" {
				m.Header.Set("KV-Operation", "DEL")
			}
			// The condition rejects a repetition, so the members decide, and not the response.
			_, err := js.PublishMsg(ctx, m, jetstream.WithExpectLastSequence(revision-1))
			stored := 0
			for _, n := range nodes {
				if n.Server.Running() && storedRevision(n, bucket) == revision {
					stored++
				}
			}
			if stored < members {
				return fmt.Errorf("%d members have revision %d of %s; the write returned %v", stored, revision, bucket, err)
			}
			return nil
		})
	}
	write("flags", 1, "dark", "enabled", 1)
	write("shop", 1, "tea", "green", 3)
	write("shop", 2, "milk", "whole", 3)
	for _, n := range nodes {
		hasFlags = append(hasFlags, storedRevision(n, "flags") > 0)
	}
	nodes[0].Stop(nodes, false)
	write("shop", 3, "tea", "black", 2)
	write("shop", 4, "rice", "brown", 2)
	write("shop", 5, "milk", "", 2)
	conn.Close()
	for _, n := range nodes[1:] {
		n.Stop(nodes, false)
	}
	for _, n := range nodes {
		stores = append(stores, clitest.CopyOfStore(t, n.Dir))
	}
	return stores, hasFlags
}

func TestMemberOfAClusterShowsItsOwnStateAndThatItCanLag(t *testing.T) {
	testsize.SkipIfShort(t, "elections take seconds")
	t.Parallel()
	stores, hasFlags := storesOfCluster(t)
	require.Contains(t, hasFlags, true)
	for i, want := range []struct {
		tea, keys string
		newest    int
	}{
		{"green", "milk\ntea\n", 2},
		{"black", "rice\ntea\n", 5},
		{"black", "rice\ntea\n", 5},
	} {
		store, local := stores[i], t.TempDir()
		require.DirExists(t, filepath.Join(store, "jetstream", "$SYS")) // it is no second account with buckets
		get, keys := clitest.RunIn(t, store, "", "get", "shop", "tea", "--raw"), clitest.RunIn(t, store, "", "ls", "shop")
		buckets, imported := clitest.RunIn(t, store, "", "ls", "--names"), clitest.RunIn(t, local, "", "import", store)
		note := fmt.Sprintf("Note on bucket shop: this is one of 3 replicas, and can lag behind the others; its newest revision is %d\n", want.newest)
		for _, r := range []clitest.Result{get, keys, buckets, imported} {
			require.Zero(t, r.Status, r.Err)
			require.Contains(t, r.Err, note)
			require.Equal(t, 1, strings.Count(r.Err, "can lag"), r.Err)
		}
		require.Equal(t, want.tea, get.Out)
		require.Equal(t, want.keys, keys.Out)
		require.Equal(t, clitest.Done(t, store, "", "export", "shop"), clitest.Done(t, local, "", "export", "shop"))
		require.Equal(t, buckets.Out, clitest.Done(t, local, "", "ls", "--names"))

		single := clitest.RunIn(t, store, "", "get", "flags", "dark", "--raw")
		if !hasFlags[i] {
			require.Equal(t, "shop\n", buckets.Out)
			require.Equal(t, cli.StatusNotFound, single.Status)
			require.Contains(t, single.Err, copies.AbsentFromStore)
			continue
		}
		require.Equal(t, "flags\nshop\n", buckets.Out)
		require.Equal(t, "enabled", single.Out)
		require.NotContains(t, single.Err, "can lag")
		require.Equal(t, "enabled", clitest.Done(t, local, "", "get", "flags", "dark", "--raw"))
	}
}
