package keys

import (
	"bytes"
	"crypto/rand"
	"fmt"
	"net"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/cmd/kv/internal/clitest"
)

// addMirror creates a mirror, and waits until it has a number of messages. The transforms are pairs
// of a source and a destination.
func addMirror(p *clitest.Place, name, origin string, messages uint64, transforms ...string) {
	source := &jetstream.StreamSource{Name: origin}
	for i := 0; i < len(transforms); i += 2 {
		source.SubjectTransforms = append(source.SubjectTransforms, jetstream.SubjectTransformConfig{Source: transforms[i], Destination: transforms[i+1]})
	}
	mirror, err := p.JetStream().CreateKeyValue(p.T.Context(), jetstream.KeyValueConfig{Bucket: name, History: 5, Mirror: source})
	require.NoError(p.T, err)
	require.Eventually(p.T, func() bool {
		status, err := mirror.Status(p.T.Context())
		return err == nil && status.Values() == messages
	}, clitest.Patience, time.Millisecond)
}

func newOrigin(t *testing.T) *clitest.Place {
	p := clitest.NewServer(t)
	for _, step := range []string{"add B --history 5", "put B price all", "put B eu.price 1", "put B eu.price 2", "put B us.price 3"} {
		p.Step(step)
	}
	return p
}

func TestMirrorThatChangesKeysIsNotWritten(t *testing.T) {
	t.Parallel()
	p := newOrigin(t)
	const advice = "write to its origin, the bucket B"
	addMirror(p, "M", "B", 2, "$KV.B.eu.>", "$KV.M.>")
	for _, step := range []string{
		"del M price -f", "purge M > -f", "put M price 0", "create M new 0", "update M price 0 1", "revert M price 2 -f",
		"load M --delete --format env < a=1",
	} {
		assert.Contains(t, p.Step("!"+step), advice, step)
	}
	lock := slices.Concat([]string{"lock", "M", "price"}, p.Flags, []string{"--", "kv", "help"})
	said, err := exec.CommandContext(t.Context(), "kv", lock...).CombinedOutput() // it needs a process of its own
	assert.Error(t, err)
	assert.Contains(t, string(said), advice)
	addMirror(p, "second", "M", 2)
	assert.Contains(t, p.Step("!del second price -f"), "is a mirror too")
	assert.Contains(t, p.KV("history", "B", "--since", "4").Err, "No revisions found")
	assert.Equal(t, "price\n", p.KV("ls", "M").Out)
}

func TestMirrorThatKeepsKeysIsWrittenThroughItsOrigin(t *testing.T) {
	t.Parallel()
	p := clitest.NewServer(t)
	p.Step("add B")
	for i, transform := range [][]string{
		nil,
		{"$KV.B.>", "$KV.M.>"},
		{"$KV.B.eu.>", ""},
		{"$KV.B.eu.*", "$KV.M.eu.{{wildcard(1)}}"},
		{"$KV.B.*.*", "$KV.M.$1.$2"},
	} {
		name := fmt.Sprint("M", i)
		addMirror(p, name, "B", uint64(min(i, 1)), transform...)
		assert.Contains(t, p.KV("put", name, "eu.price", name).Err, fmt.Sprint("revision ", i+1))
	}
}

func TestMirrorOfAnotherDomainSparesALocalBucketOfTheSameName(t *testing.T) {
	t.Parallel()
	hub := clitest.StartNATS(t, `server_name: hub, jetstream {domain: hub}, leafnodes {listen: "127.0.0.1:-1"}`)
	ports, err := hub.Varz(nil)
	require.NoError(t, err)
	address := net.JoinHostPort("127.0.0.1", fmt.Sprint(ports.LeafNode.Port))
	leaf := clitest.StartNATS(t, fmt.Sprintf(`server_name: leaf, jetstream {domain: leaf}, leafnodes {remotes: [{url: "nats://%s"}]}`, address))
	clitest.MustRunOn(t, hub.ClientURL(), "add B --timeout 1m", "put B k remote")
	clitest.MustRunOn(t, leaf.ClientURL(), "add B --timeout 1m", "put B k local", "add M --mirror B --mirror-domain hub")
	require.Eventually(t, func() bool {
		return clitest.RunOn(t, leaf.ClientURL(), "", "get", "M", "k", "--raw").Out == "remote"
	}, clitest.Patience, 10*time.Millisecond)

	clitest.MustRunOn(t, leaf.ClientURL(), "del M k --force")
	assert.Equal(t, "k\n", clitest.RunOn(t, leaf.ClientURL(), "", "ls", "B").Out)
	assert.Empty(t, clitest.Succeeded(t, clitest.RunOn(t, hub.ClientURL(), "", "ls", "B")).Out)
}

func TestMirrorIsListedCompletelyOrNotAtAll(t *testing.T) {
	t.Parallel()
	p := newOrigin(t)
	addMirror(p, "renames", "B", 3, "$KV.B.eu.>", "$KV.renames.eu.>", "$KV.B.us.>", "")
	addMirror(p, "second", "renames", 3)
	addMirror(p, "moves", "B", 3, "$KV.B.eu.>", "$KV.moves.eu.>", "$KV.B.us.>", "audit.>")
	addMirror(p, "merges", "B", 3, "$KV.B.eu.>", "$KV.merges.>", "$KV.B.price", "")
	addMirror(p, "audit", "B", 4, "$KV.B.>", "audit.>")
	addMirror(p, "outside", "audit", 4)

	assert.Equal(t, "eu.price\nus.price\n", p.KV("ls", "renames").Out)
	for _, name := range []string{"second", "moves", "outside"} {
		for _, line := range []string{"ls %s", "history %s", "watch %s", "export %s --format csv", "compact %s -f"} {
			assert.Contains(t, p.Step("!"+fmt.Sprintf(line, name)), "cannot all be listed or watched", line, name)
		}
	}
	for _, name := range []string{"second", "moves"} {
		assert.Equal(t, clitest.Result{Out: "eu.price\n"}, p.KV("ls", name, "eu.>"))
	}
	for _, line := range []string{"ls merges", "ls merges *", "history merges", "export merges --format csv"} {
		assert.Equal(t, 1, strings.Count(p.Step(line), "keys can be missing"), line)
	}
	addMirror(p, "disjoint", "B", 3, "$KV.B.eu.>", "$KV.disjoint.europe.>", "$KV.B.us.>", "")
	assert.Empty(t, p.Step("ls disjoint"))
	p.Step("compact disjoint -f")
	assert.Contains(t, p.Step("!compact merges -f"), "cannot all be listed or watched")
	assert.Contains(t, p.Step("!ls second *.price"), "cannot all be listed or watched")
	assert.Contains(t, p.Step("!export outside"), "cannot all be listed or watched")
	assert.Contains(t, p.Step("!watch audit"), "subjects are not keys")
}

func TestWatchOfAnEmptyMirrorFailsOnceItMissesKeys(t *testing.T) {
	t.Parallel()
	p := clitest.NewServer(t)
	p.Step("add B")
	addMirror(p, "first", "B", 0)
	addMirror(p, "second", "first", 0)
	watched := p.Before("CONSUMER.CREATE", func() { assert.Zero(t, p.Try("put", "B", "k", "v").Status) })
	assert.Contains(t, watched.Step("!watch second"), "cannot all be listed or watched")
	assert.Equal(t, "k\n", p.KV("ls", "second").Out)
}

func TestListingOfAMirrorDoesNotDownloadItsSubjects(t *testing.T) {
	t.Parallel()
	p := newOrigin(t)
	addMirror(p, "M", "B", 4)
	tapped := p.Tapped(nil, func(data []byte) { assert.NotContains(t, string(data), `price":`) })
	assert.Equal(t, clitest.Result{Out: "us.price\n"}, tapped.KV("ls", "M", "us.>"))
	assert.Equal(t, clitest.Result{Out: "eu.price\nprice\nus.price\n"}, tapped.KV("ls", "M"))
}

// Each count of the subjects follows the write of a new key.
func TestListingOfABusyMirror(t *testing.T) {
	t.Parallel()
	p := newOrigin(t)
	addMirror(p, "plain", "B", 4)
	addMirror(p, "renames", "B", 3, "$KV.B.eu.>", "$KV.renames.eu.>", "$KV.B.us.>", "")
	addMirror(p, "partial", "renames", 3)
	js := p.JetStream()
	busy := p.Tapped(func(data []byte) {
		if !bytes.Contains(data, []byte("subjects_filter")) {
			return
		}
		ack, err := js.Publish(t.Context(), "$KV.B.us."+rand.Text(), nil)
		assert.NoError(t, err)
		for _, name := range []string{"KV_plain", "KV_partial"} {
			assert.Eventually(t, func() bool {
				s, err := js.Stream(t.Context(), name)
				return err == nil && s.CachedInfo().State.LastSeq == ack.Sequence
			}, clitest.Patience, time.Millisecond)
		}
	}, nil)
	assert.Empty(t, busy.Step("ls plain us.>"))
	assert.Contains(t, busy.Step("ls partial"), "keys can be missing")
}

func TestMirrorWithTheNameOfItsOriginIsWritten(t *testing.T) {
	t.Parallel()
	for _, imported := range []string{"$KV.B.>", "JS.A.API.$KV.B.>"} {
		server := clitest.StartNATS(t, fmt.Sprintf(`accounts {
			A {jetstream: on, users: [{user: a, password: a}], exports: [{service: "$KV.B.>"}]}
			C {jetstream: on, users: [{user: c, password: c}], imports: [{service: {account: A, subject: "$KV.B.>"}, to: %q}]}
		}`, imported))
		as := func(user string) string { return strings.Replace(server.ClientURL(), "//", "//"+user+":"+user+"@", 1) }
		clitest.MustRunOn(t, as("a"), "add B")
		conn, err := nats.Connect(as("c"), nats.Timeout(clitest.Patience))
		require.NoError(t, err)
		defer conn.Close()
		js, err := jetstream.New(conn, jetstream.WithDefaultTimeout(clitest.Patience))
		require.NoError(t, err)
		if imported != "$KV.B.>" { // the prefix takes precedence over a local stream
			_, err = js.CreateStream(t.Context(), jetstream.StreamConfig{Name: "audit", Subjects: []string{"$KV.B.>"}})
			require.NoError(t, err)
		}
		external := &jetstream.ExternalStream{APIPrefix: "JS.A.API", DeliverPrefix: "deliver"}
		for _, name := range []string{"B", "M"} { // the mirror B does not catch the write to M
			_, err = js.CreateKeyValue(t.Context(), jetstream.KeyValueConfig{Bucket: name, Mirror: &jetstream.StreamSource{Name: "B", External: external}})
			require.NoError(t, err)
			clitest.MustRunOn(t, as("c"), "put "+name+" from"+name+" 1")
		}
		assert.Equal(t, "fromB\nfromM\n", clitest.RunOn(t, as("a"), "", "ls", "B").Out, imported)
	}
}

func TestMirrorOfAnotherAccountIsWrittenThroughAnImport(t *testing.T) {
	t.Parallel()
	server := clitest.StartNATS(t, `accounts {
		A {jetstream: on, users: [{user: a, password: a}], exports: [{service: "$KV.B.>"}]}
		C {jetstream: on, imports: [{service: {account: A, subject: "$KV.B.>"}}], users: [
			{user: c, password: c}
			{user: restricted, password: restricted, permissions: {publish: {deny: "$JS.API.STREAM.MSG.GET.KV_B"}}}
		]}
	}`)
	as := func(user string) string { return strings.Replace(server.ClientURL(), "//", "//"+user+":"+user+"@", 1) }
	clitest.MustRunOn(t, as("a"), "add B")
	conn, err := nats.Connect(as("c"), nats.Timeout(clitest.Patience))
	require.NoError(t, err)
	defer conn.Close()
	js, err := jetstream.New(conn, jetstream.WithDefaultTimeout(clitest.Patience))
	require.NoError(t, err)
	external := &jetstream.ExternalStream{APIPrefix: "JS.A.API", DeliverPrefix: "deliver"}
	_, err = js.CreateKeyValue(t.Context(), jetstream.KeyValueConfig{Bucket: "M", Mirror: &jetstream.StreamSource{Name: "B", External: external}})
	require.NoError(t, err)

	clitest.MustRunOn(t, as("c"), "put M first 1")
	clitest.MustRunOn(t, as("restricted"), "put M second 2")
	assert.Equal(t, "first\nsecond\n", clitest.RunOn(t, as("a"), "", "ls", "B").Out)

	clitest.MustRunOn(t, as("c"), "add B", "put B k local")
	assert.NotZero(t, clitest.RunOn(t, as("c"), "", "put", "M", "other", "3").Status)
	assert.Equal(t, "k\n", clitest.RunOn(t, as("c"), "", "ls", "B").Out)
}
