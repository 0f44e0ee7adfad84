package main

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/cmd/kv/internal/clitest"
	"github.com/revkv/kv/kvhttp"
	"github.com/revkv/kv/kvundo"
	"github.com/revkv/kv/natskv"
)

// The table of this file has a row for each way in which a value is written again. Its columns are
// the keys of bucket B, which has a TTL of 30 hours or none:
//
//	own     expires by a TTL of its own, before or after the TTL of the bucket would end it, and has a header
//	aged    is 10 hours old, so it expires in 20 hours by the TTL of the bucket, or never
//	ended   was permanent, and then got a deadline that has passed
//	stale   is 31 hours old, so it has expired by the TTL of the bucket, if there is one
const (
	bucketTTL    = 30 * time.Hour
	goodRevision = 5
)

// A lifeKey has the revisions of a key: the good one, and the one with which a job has spoiled it.
type lifeKey struct {
	name          string
	good, spoiled uint64
}

// The key own comes last. On a cluster, its write removes its history, and in a moved bucket with an
// expired value, the past of the other keys is then unknown.
var lifeKeys = []lifeKey{{"aged", 5, 6}, {"ended", 3, 7}, {"stale", 1, 8}, {"own", 4, 9}}

// lifeEpoch gives all exports the same times.
var lifeEpoch = time.Now()

// A lifeSetup has the TTL of bucket B, and the hours until the deadline of the key own.
type lifeSetup struct{ ttl, ownHours time.Duration }

// lifeExport returns an export of bucket B, with or without the writes of the job.
func lifeExport(setup lifeSetup, isSpoiled bool) string {
	in := func(hours time.Duration) string { return lifeEpoch.Add(hours * time.Hour).Format(time.RFC3339Nano) }
	var lines []string
	add := func(key, price string, created time.Duration, more string) {
		const format = `{"revision":%d,"key":%q,"operation":"PUT","created":%q,"value":"{\"p\":%s}"%s}`
		lines = append(lines, fmt.Sprintf(format, len(lines)+1, key, in(created), price, more))
	}
	ownDeadline := fmt.Sprintf(`,"deadline":%q`, in(setup.ownHours))
	add("stale", "9", -31, "")
	add("ended", "9", -10, "")
	add("ended", "9", -10, fmt.Sprintf(`,"deadline":%q`, in(-3)))
	add("own", "9", -10, ownDeadline+`,"headers":{"By":["ann"]}`)
	add("aged", "9", -10, "")
	if isSpoiled {
		for _, key := range lifeKeys {
			add(key.name, "0", -4, `,"headers":{"Job":["41"]}`)
		}
	}
	const first = `{"format":"revkv-export","version":2,"config":{"bucket":"B","history":5,"ttl":%d},"newest":%d}`
	return fmt.Sprintf(first+"\n%s\n"+`{"records":%[2]d}`+"\n", setup.ttl, len(lines), strings.Join(lines, "\n"))
}

// A lifeRun is one row in one place.
type lifeRun struct {
	*clitest.Place
	export, archive string     // these have the good state
	good            *kv.Bucket // likewise
}

func (r *lifeRun) withDB(f func(context.Context, *kv.DB)) {
	if r.Conn != nil {
		f(r.T.Context(), programOn(r.Place))
		return
	}
	r.WithDB(func(db *kv.DB) error {
		f(r.T.Context(), db)
		return nil
	})
}

// byProgram returns a route that makes a call for each key. Calls for expired values can fail, so
// only the resulting state counts.
func byProgram(call func(context.Context, *kv.Bucket, lifeKey)) func(*lifeRun) {
	return func(r *lifeRun) {
		r.withDB(func(ctx context.Context, db *kv.DB) {
			b, err := db.Bucket(ctx, "B")
			require.NoError(r.T, err)
			for _, key := range lifeKeys {
				call(ctx, b, key)
			}
		})
	}
}

func (k lifeKey) fill(text string) string {
	return strings.NewReplacer("KEY", k.name, "GOOD", fmt.Sprint(k.good), "SPOILED", fmt.Sprint(k.spoiled)).Replace(text)
}

func byHTTP(method, target, body, ifMatch string) func(*lifeRun) {
	return byProgram(func(ctx context.Context, b *kv.Bucket, key lifeKey) {
		serve := func(request *http.Request) *httptest.ResponseRecorder {
			w := httptest.NewRecorder()
			(&kvhttp.Handler{Bucket: b}).ServeHTTP(w, request)
			return w
		}
		request := httptest.NewRequestWithContext(ctx, method, key.fill(target), strings.NewReader(body))
		if ifMatch != "" {
			request.Header.Set("If-Match", serve(httptest.NewRequestWithContext(ctx, "GET", key.fill(ifMatch), nil)).Header().Get("ETag"))
		}
		serve(request)
	})
}

// byKey is byProgram for a command or a request of the page.
func byKey(step string) func(*lifeRun) {
	return func(r *lifeRun) {
		for _, key := range lifeKeys {
			line, input, _ := strings.Cut(key.fill(strings.ReplaceAll(step, "ARCHIVE", r.archive)), " < ")
			if target, isPage := strings.CutPrefix(line, "POST "); isPage {
				r.RequestPage(http.MethodPost, target, input)
			} else {
				r.T.Log(r.Pipe(strings.NewReader(input), line).Err)
			}
		}
	}
}

// bySteps returns a route of commands that must succeed.
func bySteps(steps ...string) func(*lifeRun) {
	return func(r *lifeRun) {
		for _, step := range steps {
			r.Step(strings.NewReplacer("EXPORT", r.export, "ARCHIVE", r.archive).Replace(step))
		}
	}
}

// A lifeStart is the state of bucket B before a route.
type lifeStart int

const (
	good    lifeStart = iota // the route writes the price 7
	spoiled                  // the route restores the price 9
	empty                    // likewise
	missing                  // likewise
)

var lifeRoutes = []struct {
	name         string
	start        lifeStart
	run          func(*lifeRun)
	keepsAge     bool // otherwise the TTL of the bucket starts again
	keepsHeaders bool // otherwise the write has only its own
}{
	{name: "Edit", start: good, run: byProgram(func(ctx context.Context, b *kv.Bucket, key lifeKey) {
		_, _ = b.Edit(ctx, key.name, func(kv.Entry) ([]byte, error) { return []byte(`{"p":7}`), nil })
	})},
	{name: "HTTP PUT", start: good, run: byHTTP("PUT", "/KEY", `{"p":7}`, "")},
	{name: "page: edit", start: good, run: byKey(`POST write?key=KEY&last=GOOD < {"p":7}`)},
	{name: "kv load of a new value", start: good, run: byKey(`load B - < {"KEY":{"p":7}}`)},
	{name: "kv load --edited", start: good, run: func(r *lifeRun) {
		edited := strings.ReplaceAll(clitest.ReadText(r.T, r.export), ":9}", ":7}")
		r.T.Log(r.Pipe(strings.NewReader(edited), "load B - --original "+r.export).Err)
	}},

	{name: "Revert", start: spoiled, keepsHeaders: true, run: byProgram(func(ctx context.Context, b *kv.Bucket, key lifeKey) {
		_, _ = b.Revert(ctx, key.name, key.good)
	})},
	{name: "Undo", start: spoiled, keepsHeaders: true, run: byProgram(func(ctx context.Context, b *kv.Bucket, key lifeKey) {
		_, _ = b.Undo(ctx, key.name, key.spoiled)
	})},
	{name: "RevertAll", start: spoiled, keepsHeaders: true, run: byProgram(func(ctx context.Context, b *kv.Bucket, key lifeKey) {
		_, _ = b.RevertAll(ctx, key.name, goodRevision)
	})},
	{name: "kvundo", start: spoiled, keepsHeaders: true, run: byProgram(func(ctx context.Context, b *kv.Bucket, key lifeKey) {
		opts := kvundo.Options{Since: kvundo.Revision(goodRevision), By: []kvundo.Writer{{Name: "Job", Value: "41"}}, Pattern: key.name}
		if plan, err := kvundo.NewPlan(ctx, b, opts); err == nil {
			_, _ = plan.Apply(ctx)
		}
	})},
	{name: "HTTP undo", start: spoiled, keepsHeaders: true, run: byHTTP("POST", "/KEY?undo", "", "/KEY")},
	{name: "kv revert of a revision", start: spoiled, keepsHeaders: true, run: byKey("revert B KEY GOOD -f")},
	{name: "kv undo", start: spoiled, keepsHeaders: true, run: byKey("undo B KEY")},
	{name: "kv revert --at", start: spoiled, keepsHeaders: true, run: byKey("revert B KEY --at 5 -f")},
	{name: "kv revert --by --merge", start: spoiled, keepsHeaders: true, run: byKey("revert B KEY --at 5 --by Job:41 --merge -f")},
	{name: "kv revert --from", start: spoiled, keepsHeaders: true, run: byKey("revert B KEY --from ARCHIVE -f")},
	{name: "page: revert", start: spoiled, keepsHeaders: true, run: byKey("POST revert?key=KEY&last=SPOILED&to=GOOD")},
	{name: "page: undo", start: spoiled, keepsHeaders: true, run: byKey("POST revert?key=KEY&last=SPOILED")},
	{name: "page: rollback", start: spoiled, keepsHeaders: true, run: byKey("POST back?at=5&newest=9&prefix=KEY")},

	{name: "kv refill of keys", start: empty, keepsAge: true, keepsHeaders: true, run: bySteps("refill ARCHIVE B -f")},
	{name: "kv refill of a bucket", start: missing, keepsAge: true, keepsHeaders: true, run: bySteps("refill ARCHIVE B -f")},
	{name: "kv import --into", start: empty, keepsAge: true, keepsHeaders: true, run: bySteps("import EXPORT --into B")},
	{name: "kv import", start: missing, keepsAge: true, keepsHeaders: true, run: func(r *lifeRun) {
		r.KV("import", r.export, fmt.Sprint("--transactions=", r.Conn != nil))
	}},
	{name: "kv load of an export", start: empty, keepsAge: true, run: bySteps("load B EXPORT")},
	{name: "Move", start: missing, keepsAge: true, keepsHeaders: true, run: func(r *lifeRun) {
		r.withDB(func(ctx context.Context, db *kv.DB) { require.NoError(r.T, natskv.Move(ctx, db, r.good)) })
	}},
	{name: "Copy", start: empty, keepsHeaders: true, run: func(r *lifeRun) {
		source := kv.New()
		require.NoError(r.T, natskv.Move(r.T.Context(), source, r.good))
		from, err := natskv.New(source).KeyValue(r.T.Context(), "B")
		require.NoError(r.T, err)
		r.withDB(func(ctx context.Context, db *kv.DB) {
			manager := natskv.New(db)
			if r.Conn != nil {
				manager = r.JetStream()
			}
			to, err := manager.KeyValue(ctx, "B")
			require.NoError(r.T, err)
			_, err = natskv.Copy(ctx, to, from)
			require.NoError(r.T, err)
		})
	}},
}

func importLives(t *testing.T, export string) *kv.Bucket {
	b, err := kv.New().Import(t.Context(), strings.NewReader(export))
	require.NoError(t, err)
	return b
}

// prepare gives bucket B its state before a route.
func (r *lifeRun) prepare(start lifeStart, setup lifeSetup) {
	r.withDB(func(ctx context.Context, db *kv.DB) {
		_ = db.DeleteBucket(ctx, "B") // of the previous row
		switch start {
		case good, spoiled:
			require.NoError(r.T, natskv.Move(ctx, db, importLives(r.T, lifeExport(setup, start == spoiled))))
		case empty:
			_, err := db.CreateBucket(ctx, r.good.Config())
			require.NoError(r.T, err)
		}
	})
}

// lifeOf describes the value of a key, with its remaining hours and its header.
func lifeOf(t *testing.T, b *kv.Bucket, key string) string {
	e, err := b.Get(t.Context(), key)
	if err != nil {
		require.ErrorIs(t, err, kv.ErrKeyNotFound)
		return "absent"
	}
	return fmt.Sprintf("%s %v %v", e.Value, max(e.Expires.Sub(lifeEpoch), 0).Round(time.Hour).Hours(), e.Headers["By"])
}

func TestNoRouteExtendsALife(t *testing.T) {
	t.Parallel()
	server := clitest.NewServer(t)
	for _, setup := range []lifeSetup{{0, 5}, {bucketTTL, 5}, {bucketTTL, 25}} {
		ttl := setup.ttl
		source := clitest.NewDirectory(t)
		shared := lifeRun{export: clitest.TempFile(t, "B.jsonl", lifeExport(setup, false)), good: importLives(t, lifeExport(setup, false))}
		source.KV("import", shared.export)
		shared.archive = clitest.ArchiveOf(t, source.Dir)
		for _, route := range lifeRoutes {
			for name, place := range map[string]func(*testing.T) *clitest.Place{"directory": clitest.NewDirectory, "cluster": server.In} {
				t.Run(fmt.Sprint(route.name, ", TTL ", ttl.Hours(), ", own ", int(setup.ownHours), ", ", name), func(t *testing.T) {
					r := shared
					r.Place = place(t)
					r.prepare(route.start, setup)
					route.run(&r)
					b, err := programOn(r.Place).Bucket(t.Context(), "B")
					require.NoError(t, err)

					value, headers, aged := `{"p":9}`, "[]", ttl.Hours()
					if route.start == good {
						value = `{"p":7}`
					}
					if route.keepsHeaders {
						headers = "[ann]"
					}
					if route.keepsAge {
						aged = max(aged-10, 0)
					}
					own := float64(setup.ownHours)
					if ttl > 0 {
						own = min(own, aged)
					}
					assert.Equal(t, fmt.Sprintf("%s %v %s", value, own, headers), lifeOf(t, b, "own"))
					assert.Equal(t, fmt.Sprintf("%s %v []", value, aged), lifeOf(t, b, "aged"))
					assert.NotContains(t, lifeOf(t, b, "ended"), `"p":9`)
					if ttl > 0 {
						assert.NotContains(t, lifeOf(t, b, "stale"), `"p":9`)
					}
					if ttl > 0 { // whatever the route has stored, the next edit starts the TTL again
						byProgram(func(ctx context.Context, b *kv.Bucket, key lifeKey) {
							if key.name == "aged" {
								_, err = b.Edit(ctx, key.name, func(old kv.Entry) ([]byte, error) { return old.Value, nil })
								require.NoError(t, err)
								assert.Equal(t, fmt.Sprintf("%s %v []", value, ttl.Hours()), lifeOf(t, b, key.name))
							}
						})(&r)
					}
					if route.name == "kv load --edited" { // its values are those of the expired lines
						assert.Equal(t, "absent", lifeOf(t, b, "ended"))
						assert.Equal(t, ttl > 0, lifeOf(t, b, "stale") == "absent")
					}
				})
			}
		}
	}
}

// A plain bucket cannot keep a deadline. Its own TTL limits the value instead.
func TestPlainBucketRestartsItsTTLOnlyForValuesThatAreAlive(t *testing.T) {
	t.Parallel()
	p, source := clitest.NewServer(t), clitest.NewDirectory(t)
	var lines []string
	for line := range strings.Lines(lifeExport(lifeSetup{bucketTTL, 5}, false)) {
		if !strings.Contains(line, `"own"`) && !strings.Contains(line, `"ended"`) {
			lines = append(lines, line)
		}
	}
	export := clitest.TempFile(t, "B.jsonl", strings.Join(lines, ""))
	source.KV("import", export)
	archive := clitest.ArchiveOf(t, source.Dir)
	for _, step := range []string{"import " + export + " --into B", "load B " + export, "refill " + archive + " B -f"} {
		p.Step("add B --ttl 30h")
		p.Step(step)
		assert.Equal(t, "aged\n", p.KV("ls", "B").Out, step)
		p.Step("del B -f")

		p.Step("add B")
		p.Step("!" + step) // the value would be permanent
		assert.NotZero(t, p.Try("get", "B", "aged").Status, step)
		p.Step("del B -f")
	}
	p.Step("import " + export)
	assert.Equal(t, "aged\n", p.KV("ls", "B").Out)
}

// A plain bucket with history starts its TTL again, but can keep a deadline that lies beyond it.
func TestPlainBucketKeepsADeadlineBeyondItsTTL(t *testing.T) {
	t.Parallel()
	p, source := clitest.NewServer(t), clitest.NewDirectory(t)
	export := clitest.TempFile(t, "B.jsonl", lifeExport(lifeSetup{bucketTTL, 25}, false))
	source.KV("import", export)
	archive := clitest.ArchiveOf(t, source.Dir)
	revert := "revert B own --from " + archive + " -f"
	for _, step := range []string{"import " + export + " --into B", "load B " + export, "refill " + archive + " B -f", revert} {
		p.Step("add B --ttl 30h --history 5 --marker-ttl 1s")
		p.Step(step)
		var e struct{ Expires time.Time }
		require.NoError(t, json.Unmarshal([]byte(p.KV("get", "B", "own", "--json").Out), &e))
		assert.WithinDuration(t, lifeEpoch.Add(25*time.Hour), e.Expires, time.Minute, step)
		if step == revert {
			assert.Contains(t, p.Step(revert), "othing")
		}
		p.Step("del B -f")
	}
}

func TestRefillRespectsARevocationAndNamesOtherSettings(t *testing.T) {
	t.Parallel()
	source := clitest.NewDirectory(t)
	for _, step := range []string{"add B --history 64", "put B deleted 1", "put B purged 1", "put B lost 1"} {
		source.Step(step)
	}
	archive := clitest.ArchiveOf(t, source.Dir)
	for _, p := range []*clitest.Place{clitest.NewDirectory(t), clitest.NewServer(t)} {
		p.Step("add B --history 10")
		assert.Contains(t, p.Step("del B deleted"), "only gets a marker")
		assert.Contains(t, p.Step("purge B purged -f"), "only gets a marker")
		assert.Contains(t, p.Step("del B deleted"), "nothing was changed")
		assert.Regexp(t, "leaves the settings of bucket B.* from 64 to 10", p.Step("refill "+archive+" B -f"))
		assert.Equal(t, "lost\n", p.KV("ls", "B").Out)
	}
}

func TestExportThroughServeKeepsTheTTLOfMarkers(t *testing.T) {
	t.Parallel()
	source := clitest.NewDirectory(t)
	source.Step("add B --delete-marker-ttl 1h")
	direct := source.KV("export", "B").Out
	url, _ := clitest.Serve(t, source.Dir)
	assert.Equal(t, direct, clitest.Succeeded(t, clitest.RunOn(t, url, "", "export", "B")).Out)
}

func TestCommandAndPageNameAFieldThatChangedTwice(t *testing.T) {
	t.Parallel()
	p := clitest.NewDirectory(t)
	for _, step := range []string{"add B --history 5", `put B a {"p":9}`, `put B a {"p":0}`, `put B a {"p":8}`} {
		p.Step(step)
	}
	assert.Regexp(t, "the field p has changed more than once.*a", p.Step("revert B --at 1 --field p --dry-run"))
	assert.Regexp(t, `(?s)"repeated": \[\s*"p".*"check": true`, p.KV(strings.Fields("revert B --at 1 --field p --dry-run --json")...).Out)
	assert.Contains(t, p.Step("GET back?at=1&field=p"), `{"field":"p","keys":["a"],"repeated":true}`)
}
