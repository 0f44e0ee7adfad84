package page

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/cmd/kv/internal/backend"
)

// preview returns the preview of a rollback of the bucket shop, with its plan.
func (s *site) preview(at uint64, parameters ...string) (p preview) {
	s.t.Helper()
	parameters = append(parameters, "bucket", "shop", "at", fmt.Sprint(at), "plan", "")
	require.Equal(s.t, http.StatusOK, s.ask("GET", "back", "", &p, parameters...))
	return p
}

// apply writes a plan to the bucket shop.
func (s *site) apply(at uint64, plan []step, answer any, parameters ...string) int {
	s.t.Helper()
	body, err := json.Marshal(plan)
	require.NoError(s.t, err)
	return s.ask("POST", "back", string(body), answer, append(parameters, "bucket", "shop", "at", fmt.Sprint(at))...)
}

// values returns the current values of the keys of the bucket shop that have a prefix.
func (s *site) values(prefix string) map[string]string {
	s.t.Helper()
	b, err := s.source.Engine(s.t.Context(), "shop")
	require.NoError(s.t, err)
	values := map[string]string{}
	for e, err := range b.Entries(s.t.Context(), ">", kv.Prefix(prefix)) {
		require.NoError(s.t, err)
		values[e.Key] = string(e.Value)
	}
	return values
}

func keysOf(plan []step) (keys []string) {
	for _, s := range plan {
		keys = append(keys, s.Key)
	}
	return keys
}

// A plain NATS client can write such keys.
func TestPlanWithKeysThatAreNotUTF8(t *testing.T) {
	s, conn := natsServer(t)
	defer conn.Close()
	js, err := jetstream.New(conn, jetstream.WithDefaultTimeout(time.Minute))
	require.NoError(t, err)
	_, err = js.CreateKeyValue(t.Context(), jetstream.KeyValueConfig{Bucket: "shop", History: 5})
	require.NoError(t, err)
	for _, value := range []string{"good", "bad"} {
		for _, key := range []string{"caf\xe8", "caf\xe9"} {
			_, err := js.Publish(t.Context(), "$KV.shop."+key, []byte(value))
			require.NoError(t, err)
		}
	}
	var result preview
	require.Equal(t, http.StatusOK, s.apply(2, s.preview(2).Plan, &result))
	require.Equal(t, 2, result.Count)
	require.Empty(t, s.preview(2).Plan)
}

func TestScopeOfRollback(t *testing.T) {
	everywhere(t, func(t *testing.T, newSite siteFunc) {
		s := newSite(t, func(db *kv.DB) {
			b := bucket(t, db, "shop", 2, "price.tea", "good", "price.jam", "good", "price.same", "good", "stock.tea", "7", "hits", "1", "mood", "ok")
			bucket(t, db, "shop", 2, "price.tea", "BAD", "price.new", "BAD", "stock.tea", "6", "hits", "2", "hits", "3", "mood", "so-so", "mood", "bad")
			_, err := b.Delete(t.Context(), "price.jam")
			require.NoError(t, err)
		})
		for _, c := range []struct {
			prefix, search string
			keys, unknown  []string
			unsearched     int
		}{
			{keys: []string{"price.jam", "price.new", "price.tea", "stock.tea"}, unknown: []string{"hits", "mood"}},
			{prefix: "price.", keys: []string{"price.jam", "price.new", "price.tea"}},
			{search: "PRICE.*", keys: []string{"price.jam", "price.new", "price.tea"}},
			{search: "*.tea", keys: []string{"price.tea", "stock.tea"}},
			{search: "good", keys: []string{"price.jam", "price.tea"}, unsearched: 2},
			{search: "bad", keys: []string{"price.new", "price.tea"}, unknown: []string{"mood"}, unsearched: 1},
			{search: "hit", unknown: []string{"hits"}, unsearched: 1},
			{prefix: "stock.", search: "tea", keys: []string{"stock.tea"}},
		} {
			p := s.preview(6, "prefix", c.prefix, "search", c.search)
			assert.Equal(t, c.keys, keysOf(p.Plan), c)
			assert.Equal(t, len(c.keys), p.Count, c)
			assert.ElementsMatch(t, c.unknown, p.Unknown, c)
			assert.Equal(t, c.unsearched, p.Unsearched, c)
		}
	})
}

func TestRollbackWritesOnlyItsPlan(t *testing.T) {
	everywhere(t, func(t *testing.T, newSite siteFunc) {
		s := newSite(t, func(db *kv.DB) {
			bucket(t, db, "shop", 5, "a", "1", "b", "1", "c", "1", "d", "1", "a", "2", "b", "2", "c", "2")
		})
		plan := s.preview(4, "limit", "1").Plan
		require.Equal(t, []string{"a", "b", "c"}, keysOf(plan))
		s.change(func(db *kv.DB) { bucket(t, db, "shop", 5, "b", "3", "d", "3", "new", "3") })

		var done preview
		require.Equal(t, http.StatusOK, s.apply(4, []step{}, &done))
		require.Zero(t, done.Count)
		require.Equal(t, http.StatusOK, s.apply(4, slices.Delete(plan, 1, 2), &done))
		require.Equal(t, 2, done.Count)
		require.Equal(t, map[string]string{"a": "1", "b": "3", "c": "1", "d": "3", "new": "3"}, s.values(""))

		s.change(func(db *kv.DB) { bucket(t, db, "shop", 5, "b", "4") })
		require.Equal(t, http.StatusOK, s.apply(done.Undo.At, done.Undo.Plan, nil))
		require.Equal(t, map[string]string{"a": "2", "b": "4", "c": "2", "d": "3", "new": "3"}, s.values(""))
	})
}

func TestStalePlanNamesItsKeysAndWritesNothing(t *testing.T) {
	fill := func(t *testing.T, db *kv.DB) { bucket(t, db, "shop", 3, "a", "1", "b", "1", "a", "2", "b", "2") }
	for _, c := range []struct {
		name   string
		change func(*testing.T, *kv.DB)
		keys   []string
	}{
		{"written", func(t *testing.T, db *kv.DB) { bucket(t, db, "shop", 3, "b", "3") }, []string{"b"}},
		{"restored", func(t *testing.T, db *kv.DB) { bucket(t, db, "shop", 3, "b", "1") }, []string{"b"}},
		{"trimmed", func(t *testing.T, db *kv.DB) { bucket(t, db, "shop", 3, "b", "3", "b", "4") }, []string{"b"}},
		{"recreated", func(t *testing.T, db *kv.DB) {
			require.NoError(t, db.DeleteBucket(t.Context(), "shop"))
			fill(t, db)
		}, []string{"a", "b"}},
	} {
		t.Run(c.name, func(t *testing.T) {
			everywhere(t, func(t *testing.T, newSite siteFunc) {
				s := newSite(t, func(db *kv.DB) { fill(t, db) })
				plan := s.preview(2).Plan
				s.change(func(db *kv.DB) { c.change(t, db) })
				before := s.values("")
				var f failure
				require.Equal(t, http.StatusConflict, s.apply(2, plan, &f))
				require.Equal(t, c.keys, f.Keys)
				require.Equal(t, before, s.values(""))
			})
		})
	}
}

func TestInvalidPlanWritesNothing(t *testing.T) {
	s := newSite(t, func(db *kv.DB) { bucket(t, db, "shop", 5, "a", "1", "a", "2") })
	for _, body := range []string{"", "{}", `[{"key":"a"`} {
		assert.Equal(t, http.StatusBadRequest, s.ask("POST", "back", body, nil, "bucket", "shop", "at", "1"), body)
	}
	assert.Equal(t, http.StatusConflict, s.apply(1, []step{{Key: "a"}}, nil))
	require.Equal(t, map[string]string{"a": "2"}, s.values(""))
}

// An interrupted backend calls interrupt before it opens a bucket for writing. A rollback opens it for
// its plan first, with the same context.
type interrupted struct {
	backend.Backend
	interrupt func()
	planned   *sync.Map // a set of contexts
}

func (p interrupted) Bucket(ctx context.Context, name string) (backend.Bucket, error) {
	if _, isPlanned := p.planned.LoadOrStore(ctx, true); isPlanned {
		p.interrupt()
	}
	return p.Backend.Bucket(ctx, name)
}

// interruptWrites makes another program write a key just before each write of the page.
func (s *site) interruptWrites(key string) {
	s.stop()
	s.source.Backend = interrupted{s.source.Backend, func() {
		s.change(func(db *kv.DB) { bucket(s.t, db, "shop", 5, key, "busy") })
	}, new(sync.Map)}
	s.serve(s.source, s.hosts[0])
}

func TestPartialRollbackOnServerIsReported(t *testing.T) {
	s := newRemoteSite(t, func(db *kv.DB) { bucket(t, db, "shop", 5, "a", "1", "b", "1", "a", "2", "b", "2") })
	s.interruptWrites("b")
	var f failure
	require.Equal(t, http.StatusConflict, s.apply(2, s.preview(2).Plan, &f))
	require.Equal(t, []string{"b"}, f.Keys)
	require.Equal(t, 1, f.Written)
	require.Equal(t, map[string]string{"a": "1", "b": "busy"}, s.values(""))
}

func TestBusyKeyDoesNotDefeatUndoOfDeletedFolder(t *testing.T) {
	s := newRemoteSite(t, func(db *kv.DB) { bucket(t, db, "shop", 5, "cart.1", "apple", "cart.2", "pear") })
	s.interruptWrites("hits")
	var p preview
	require.Equal(t, http.StatusOK, s.apply(0, s.preview(0, "prefix", "cart.").Plan, &p, "prefix", "cart."))
	require.Empty(t, s.values("cart."))
	require.Equal(t, http.StatusOK, s.apply(p.Undo.At, p.Undo.Plan, nil, "prefix", "cart."))
	require.Equal(t, map[string]string{"cart.1": "apple", "cart.2": "pear"}, s.values("cart."))
}
