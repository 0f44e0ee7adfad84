package main

import (
	"encoding/json"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/cmd/kv/internal/backend"
	"github.com/revkv/kv/cmd/kv/internal/bucketinfo"
	"github.com/revkv/kv/cmd/kv/internal/clitest"
)

// Scripts depend on the names in --json. These tests spell them out, where others decode the output
// with the command's own types.

func objectOf(t *testing.T, r clitest.Result) (object map[string]any) {
	t.Helper()
	require.NoError(t, json.Unmarshal([]byte(clitest.Succeeded(t, r).Out), &object))
	return object
}

// infoOf returns the information of a bucket in which no field is zero.
func infoOf(p *clitest.Place) map[string]any {
	for _, step := range []string{
		"add B --history 2 --ttl 24h --marker-ttl 1h --max-value-size 1000 --max-bucket-size 100000 --description text --metadata a=b",
		"put B a 1", "put B a 2", "put B a 3", "put B b 1", "put B c 1", "del B c -f",
	} {
		p.Step(step)
	}
	return objectOf(p.T, p.Try("info", "B", "--json"))
}

func TestInfoIsTheSameOnAServer(t *testing.T) {
	t.Parallel()
	want := infoOf(clitest.NewDirectory(t))
	delete(want, "encryption") // of the directory
	for field := range reflect.TypeFor[bucketinfo.Info]().Fields() {
		if name, _, _ := strings.Cut(field.Tag.Get("json"), ","); name != "replica" {
			require.NotZero(t, want[name], "let infoOf set %s", name)
		}
	}
	for name, place := range map[string]*clitest.Place{"nats-server": clitest.NewServer(t), "kv serve": clitest.NewOwnServer(t)} {
		got := infoOf(place)
		for _, differs := range []string{"created", "updated", "bytes", "disk_size"} {
			assert.NotZero(t, got[differs], "%s: %s", name, differs)
			got[differs] = want[differs]
		}
		assert.Equal(t, []any{3.0, 0.0}, []any{got["keys"], got["markers"]}, "a server counts deleted keys as keys")
		got["keys"], got["markers"] = 2.0, 1.0
		assert.Equal(t, want, got, name)
	}
}

func TestNamesOfInfo(t *testing.T) {
	t.Parallel()
	info := infoOf(clitest.NewDirectory(t))
	for name, want := range map[string]float64{"keys": 2, "markers": 1, "values": 5, "bytes": 9, "oldest": 2, "newest": 6} {
		assert.Equal(t, want, info[name], name)
	}
	for _, name := range []string{"config", "created", "updated", "disk_size"} {
		assert.NotZero(t, info[name], name)
	}
	replica := bucketinfo.Info{Replica: &backend.ReplicaStatus{LastSynced: time.Unix(0, 0).UTC()}}
	assert.Equal(t, map[string]any{"last_synced": "1970-01-01T00:00:00Z"}, clitest.AsObject(t, replica)["replica"])
}

func TestNamesOfLoad(t *testing.T) {
	t.Parallel()
	p := clitest.NewDirectory(t)
	p.KV("add", "B")
	want := map[string]any{
		"bucket": "B", "format": "json", "keys": 1.0, "written": 0.0, "deleted": 0.0, "unchanged": 0.0, "differences": 1.0,
	}
	require.Equal(t, want, objectOf(t, p.Pipe(strings.NewReader(`{"a": "1"}`), "load B --dry-run --json")))
}
