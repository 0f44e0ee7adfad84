package server_test

import (
	"fmt"
	"io"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/natskv"
)

// The server answers or disconnects a client, whatever it sends. Close then leaves no goroutine.
func FuzzRequest(f *testing.F) {
	const create = `{"name":"KV_C","subjects":["$KV.C.>"],"max_msgs_per_subject":5,"max_age":1000000000}`
	for _, seed := range [][3]string{
		{"$JS.API.STREAM.CREATE.KV_C", "", create},
		{"$JS.API.STREAM.UPDATE.KV_B", "", strings.ReplaceAll(create, "C", "B")},
		{"$JS.API.STREAM.INFO.KV_B", "", `{"subjects_filter":">"}`},
		{"$JS.API.STREAM.LIST", "", `{"offset":-1,"subject":"$KV.*.>"}`},
		{"$JS.API.STREAM.PURGE.KV_B", "", `{"filter":"$KV.B.a.*","keep":1}`},
		{"$JS.API.STREAM.MSG.GET.KV_B", "", `{"seq":2}`},
		{"$JS.API.STREAM.DELETE.KV_B", "", ""},
		{"$JS.API.INFO", "", ""},
		{"$JS.API.DIRECT.GET.KV_B", "", `{"next_by_subj":"$KV.B.>"}`},
		{"$JS.API.DIRECT.GET.KV_B.$KV.B.k", "", ""},
		{"$JS.API.CONSUMER.CREATE.KV_B.c.$KV.B.>", "", `{"config":{"deliver_subject":"x","ack_policy":"none","flow_control":true,"idle_heartbeat":1}}`},
		{"$JS.API.CONSUMER.LIST.KV_B", "", ""},
		{"$JS.FC.KV_B.c.1", "", ""},
		{"$KV.B.k", "KV-Operation: PURGE\r\nNats-Rollup: sub", ""},
		{"$KV.B.k", "Nats-TTL: 5s\r\nNats-Expected-Last-Subject-Sequence: 1", "v"},
		{"$KV.B.k", "Nats-Msg-Id: 1", "v"},
	} {
		f.Add(seed[0], seed[1], seed[2])
	}
	f.Fuzz(func(t *testing.T, subject, header, body string) {
		if subject == "" || strings.ContainsAny(subject, " \t\r\n") {
			return // FuzzClient has such lines
		}
		synctest.Test(t, func(t *testing.T) {
			db := kv.New()
			defer db.Close()
			b, err := db.CreateBucket(t.Context(), kv.Config{Bucket: "B", LimitMarkerTTL: time.Second})
			require.NoError(t, err)
			_, err = b.PutString(t.Context(), "k", "v")
			require.NoError(t, err)
			s := natskv.NewServer(db)
			defer s.Close()
			conn, err := s.InProcessConn()
			require.NoError(t, err)
			header := "NATS/1.0\r\n" + header + "\r\n\r\n"
			_, err = fmt.Fprintf(conn, "SUB > 1\r\nHPUB %s reply %d %d\r\n%s%s\r\n", subject, len(header), len(header)+len(body), header, body)
			require.NoError(t, err)
			time.Sleep(time.Minute)
			require.NoError(t, conn.SetDeadline(time.Now()))
			_, err = io.Copy(io.Discard, conn)
			require.ErrorContains(t, err, "timeout")
		})
	})
}
