package cluster

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/kvhttp"
	"github.com/revkv/kv/typed"
)

// A laggingServer delays everything that a server sends.
type laggingServer struct{ nats.InProcessConnProvider }

type laggingConn struct{ net.Conn }

func (s laggingServer) InProcessConn() (net.Conn, error) {
	conn, err := s.InProcessConnProvider.InProcessConn()
	return laggingConn{conn}, err
}

func (c laggingConn) Read(p []byte) (int, error) {
	const lag = 20 * time.Millisecond
	defer time.Sleep(lag)
	return c.Conn.Read(p)
}

// A story uses one bucket through two handles, and notes the results. On a cluster, the copy of far
// has not yet received the preceding write of near.
type story struct {
	ctx       context.Context
	near, far *kv.Bucket
	notes     []string
}

func (s *story) note(what string, result any, err error) {
	s.notes = append(s.notes, fmt.Sprintf("%s: %v, %v", what, result, err))
}

// put writes through near.
func (s *story) put(key, value string, opts ...kv.PutOption) uint64 {
	revision, err := s.near.PutString(s.ctx, key, value, opts...)
	s.note("put "+key, revision, err)
	return revision
}

// wrote notes the result of a write through far, and the entry that far then reads.
func (s *story) wrote(key string) func(uint64, error) {
	return func(revision uint64, err error) {
		s.note("write "+key, revision, err)
		e, err := s.far.Get(s.ctx, key)
		s.note("get "+key, fmt.Sprint(e.Revision, " ", string(e.Value), e.Headers), err)
	}
}

// request sends a request to a handler, and returns the ETag of the response.
func (s *story) request(b *kv.Bucket, method, body string, header ...string) (tag string) {
	r, w := httptest.NewRequestWithContext(s.ctx, method, "/k", strings.NewReader(body)), httptest.NewRecorder()
	r.SetPathValue("key", "k")
	if len(header) > 0 {
		r.Header.Set(header[0], header[1])
	}
	(&kvhttp.Handler{Bucket: b}).ServeHTTP(w, r)
	s.note(method, w.Code, nil)
	return w.Header().Get("ETag")
}

var stories = map[string]func(*story){
	"conditions": func(s *story) {
		s.wrote("k")(s.far.Update(s.ctx, "k", []byte("2"), s.put("k", "1")))
		s.put("other", "1")
		s.wrote("other")(s.far.Create(s.ctx, "other", nil))
		s.wrote("k")(s.far.Delete(s.ctx, "k", kv.LastRevision(s.put("k", "3"))))
	},
	"Edit": func(s *story) {
		s.put("k", "1")
		s.wrote("k")(s.far.Edit(s.ctx, "k", func(old kv.Entry) ([]byte, error) { return append(old.Value, '+'), nil }))
		s.put("new", "1")
		s.wrote("new")(s.far.Edit(s.ctx, "new", func(old kv.Entry) ([]byte, error) {
			if old.Value == nil {
				return nil, errors.New("no such key")
			}
			return []byte("2"), nil
		}))
	},
	"Apply": func(s *story) {
		revisions, err := s.far.Apply(s.ctx, kv.UpdateOp("k", nil, s.put("k", "1")), kv.CreateOp("new", nil))
		s.note("apply", revisions, err)
		s.put("taken", "1")
		revisions, err = s.far.Apply(s.ctx, kv.PutOp("k", nil), kv.CreateOp("taken", nil))
		s.note("apply", revisions, err)
	},
	"Revert": func(s *story) {
		first := s.put("k", "1", kv.Headers(map[string][]string{"Author": {"ann"}}))
		s.put("k", "2")
		s.wrote("k")(s.far.Revert(s.ctx, "k", first))
	},
	"RevertAll": func(s *story) {
		first := s.put("k", "1")
		s.put("k", "2")
		s.put("new", "1")
		changes, err := s.far.RevertAll(s.ctx, ">", first)
		s.note("revert all", len(changes), err)
	},
	"Undo": func(s *story) {
		s.put("k", "1")
		s.wrote("k")(s.far.Undo(s.ctx, "k", s.put("k", "2")))
		superseded := s.put("k", "3")
		s.put("k", "4")
		s.wrote("k")(s.far.Undo(s.ctx, "k", superseded))
		s.wrote("new")(s.far.Undo(s.ctx, "new", s.put("new", "1")))
	},
	"typed": func(s *story) {
		numbers := typed.New[int](s.far)
		s.put("a", "1")
		s.wrote("a")(numbers.Edit(s.ctx, "a", func(old typed.Entry[int]) (int, error) { return old.Value + 1, nil }))
		s.put("b", "5")
		s.wrote("sum")(numbers.Transact(s.ctx, func(tx *typed.Tx[int]) error {
			sum := 0
			for e, err := range tx.Entries("*") {
				if err != nil {
					return err
				}
				sum += e.Value
			}
			return tx.Put("sum", sum)
		}))
		sum, found, err := numbers.Map(">").Get(s.ctx, "sum")
		s.note("map", fmt.Sprint(sum, found), err)
	},
	"Copy": func(s *story) {
		view := map[string]string{}
		c := s.far.Copy(">",
			func(e kv.Entry) error { view[e.Key] = string(e.Value); return nil },
			func(key string) error { delete(view, key); return nil })
		s.put("a", "1")
		s.put("b", "2", kv.KeyTTL(time.Minute))
		for _, wait := range []time.Duration{time.Second, time.Minute} {
			time.Sleep(wait)
			err := c.Update(s.ctx)
			s.note("view", view, err)
		}
	},
	"Resume": func(s *story) {
		position := s.near.Position(s.put("a", "1"))
		s.put("b", "2")
		w, err := s.far.Watch(s.ctx, ">", kv.Resume(position))
		s.note("watch", nil, err)
		if err == nil {
			defer w.Stop()
			e, err := w.Next(s.ctx)
			for err == nil && e.CaughtUp {
				e, err = w.Next(s.ctx)
			}
			s.note("next", e.Key, err)
		}
	},
	"kvhttp": func(s *story) {
		first := s.request(s.near, http.MethodPut, "1", "If-None-Match", "*")
		second := s.request(s.far, http.MethodPut, "2", "If-Match", first)
		s.request(s.near, http.MethodPut, "3", "If-Match", first)
		third := s.request(s.near, http.MethodPut, "3", "If-Match", second)
		s.request(s.far, http.MethodDelete, "", "If-Match", third)
		s.request(s.near, http.MethodPut, "4")
		s.request(s.far, http.MethodPut, "5", "If-Match", "*")
	},
}

// A load balancer sends each request of a user to another process, whose copy may lag.
func TestWritesDoNotDependOnTheLagOfACopy(t *testing.T) {
	t.Parallel()
	cfg := kv.Config{Bucket: "b", History: 9}
	for name, tell := range stories {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b, err := kv.New().CreateBucket(t.Context(), cfg)
				require.NoError(t, err)
				local := &story{ctx: patient(t), near: b, far: b}
				tell(local)

				s := startInBubble(t)
				near := ensureBucket(t, open(t, connectInBubble(t, s)), cfg)
				far := ensureBucket(t, open(t, connectInBubble(t, laggingServer{s})), cfg)
				clustered := &story{ctx: patient(t), near: near, far: far}
				tell(clustered)
				assert.Equal(t, strings.Join(local.notes, "\n"), strings.Join(clustered.notes, "\n"))
			})
		})
	}
}
