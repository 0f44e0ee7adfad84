package copies_test

import (
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/cmd/kv/internal/clitest"
	"github.com/revkv/kv/natskv"
)

var originOfMirrors = []string{"add B --history 5", "put B db.url old", "put B db.url new", "put B port 80"}

// addMirror returns a mirror once it holds the writes of originOfMirrors.
func addMirror(t *testing.T, js jetstream.JetStream, name, origin, destination string) jetstream.KeyValue {
	source := &jetstream.StreamSource{Name: origin}
	if destination != "" {
		source.SubjectTransforms = []jetstream.SubjectTransformConfig{{Source: "$KV.B.>", Destination: destination}}
	}
	mirror, err := js.CreateKeyValue(t.Context(), jetstream.KeyValueConfig{Bucket: name, History: 5, Mirror: source})
	require.NoError(t, err)
	require.Eventually(t, func() bool {
		status, err := mirror.Status(t.Context())
		return err == nil && status.Values() == 3
	}, clitest.Patience, time.Millisecond)
	return mirror
}

func requireMirroredKeys(t *testing.T, bucket string, flags ...string) {
	run := func(line string) string {
		return clitest.Succeeded(t, clitest.RunWith(t, flags, strings.Replace(line, "BUCKET", bucket, 1))).Out
	}
	require.Equal(t, "db.url\nport\n", run("ls BUCKET"))
	require.Equal(t, "db.url\n", run("ls BUCKET db.*"))
	require.Equal(t, "new", run("get BUCKET db.url --raw"))
	require.Equal(t, "old", run("get BUCKET db.url --revision 1 --raw"))
	require.Regexp(t, "(?s)old.*new", run("history BUCKET db.url"))
	require.Contains(t, run("export BUCKET --format csv"), "port,80")
}

func TestMirrorHasItsKeysUnderAnySubjects(t *testing.T) {
	t.Parallel()
	mirrors := []struct{ name, origin, destination string }{
		{"plain", "B", ""}, {"second", "plain", ""}, {"renamed", "B", "$KV.renamed.>"}, {"other", "B", "$KV.third.>"},
	}
	store := storeAfter(t, func(url string, js jetstream.JetStream) {
		clitest.MustRunOn(t, url, originOfMirrors...)
		for _, m := range mirrors {
			mirror := addMirror(t, js, m.name, m.origin, m.destination)
			requireMirroredKeys(t, m.name, "--server", url)

			target, err := js.CreateKeyValue(t.Context(), jetstream.KeyValueConfig{Bucket: m.name + "-copy", History: 5})
			require.NoError(t, err)
			_, err = natskv.Copy(t.Context(), target, mirror)
			require.NoError(t, err)
			requireMirroredKeys(t, target.Bucket(), "--server", url)
		}
		addMirror(t, js, "audit", "B", "audit.>")
		require.Contains(t, clitest.RunOn(t, url, "", "ls", "audit").Err, "subjects are not keys")
	})
	for _, m := range mirrors {
		requireMirroredKeys(t, m.name, "--dir", store)
	}
}

func TestMirrorIsReadWithPermissionsForTheSubjectsOfItsOrigin(t *testing.T) {
	t.Parallel()
	server := clitest.StartNATS(t, `no_auth_user: admin
		authorization { users: [{user: admin, password: a}, {user: reader, password: r, permissions: {publish: [
			"$JS.API.INFO", "$JS.API.STREAM.INFO.KV_M", "$JS.API.DIRECT.GET.KV_M", "$JS.API.DIRECT.GET.KV_M.$KV.B.>",
			"$JS.API.CONSUMER.CREATE.KV_M.*.$KV.B.>", "$JS.API.CONSUMER.*.KV_M.*"
		]}}, {user: getter, password: g, permissions: {publish: [
			"$JS.API.INFO", "$JS.API.STREAM.INFO.KV_M", "$JS.API.DIRECT.GET.>",
			"$JS.API.CONSUMER.CREATE.KV_M.*.$KV.B.>", "$JS.API.CONSUMER.*.KV_M.*"
		]}}, {user: lister, password: l, permissions: {publish: [
			"$JS.API.INFO", "$JS.API.STREAM.INFO.*", "$JS.API.CONSUMER.>"
		]}}]}`)
	clitest.MustRunOn(t, server.ClientURL(), originOfMirrors...)
	nc, err := nats.Connect(server.ClientURL(), nats.Timeout(clitest.Patience))
	require.NoError(t, err)
	defer nc.Close()
	js, err := jetstream.New(nc)
	require.NoError(t, err)
	addMirror(t, js, "M", "B", "")
	requireMirroredKeys(t, "M", "--server", server.ClientURL(), "--user", "reader", "--password", "r")
	requireMirroredKeys(t, "M", "--server", server.ClientURL(), "--user", "getter", "--password", "g")
	addMirror(t, js, "second", "M", "")
	for _, line := range []string{"ls M", "ls second"} {
		lister := []string{"--server", server.ClientURL(), "--user", "lister", "--password", "l"}
		require.Equal(t, "db.url\nport\n", clitest.Succeeded(t, clitest.RunWith(t, lister, line)).Out)
	}
}
