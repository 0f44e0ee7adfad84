package natstest

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/nats-io/nats.go"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// Direct reads, with what follows $JS.API.DIRECT.GET.KV_B in the subject, and the body.
var reads = []string{
	`.$KV.B.a`, `.$KV.B.a {}`, `.$KV.B.a {"no_hdr":true}`, `.$KV.B.a {"seq":1}`, `.$KV.B.a {"batch":1}`, `.$KV.B.a x`,
	`.$KV.B.copied`, `.$KV.B.marker`, `.$KV.B.none`, `.$KV.B.*`, `.a`,
	``, ` {}`, ` x`, ` {"seq":2}`, ` {"seq":3,"no_hdr":true}`, ` {"seq":99}`, ` {"seq":"1"}`, ` {"seq":2,"unknown":1}`,
	` {"last_by_subj":"$KV.B.a"}`, ` {"last_by_subj":"$KV.B.>"}`, ` {"last_by_subj":"x"}`, ` {"seq":2,"last_by_subj":"$KV.B.a"}`,
	` {"next_by_subj":"$KV.B.a..b"}`, ` {"last_by_subj":"$KV.B.a..b"}`, ` {"next_by_subj":"$KV.B.a"}`, ` {"seq":2,"next_by_subj":"$KV.B.a"}`, ` {"seq":99,"next_by_subj":"$KV.B.a"}`,
	` {"start_time":"1999-01-01T00:00:00Z"}`, ` {"start_time":"1999-01-01T00:00:00Z","next_by_subj":"$KV.B.marker"}`,
	` {"start_time":"1999-01-01T00:00:00Z","batch":2}`, ` {"start_time":"2120-01-01T00:00:00Z","batch":2}`,
	` {"seq":1,"batch":3}`, ` {"seq":3,"batch":99}`, ` {"seq":1,"batch":9,"max_bytes":1}`, ` {"seq":1,"batch":9,"max_bytes":25}`,
	` {"batch":3}`, ` {"seq":99,"batch":3}`, ` {"seq":1,"next_by_subj":"$KV.B.a","batch":9}`,
	` {"multi_last":["$KV.B.a","$KV.B.none"]}`, ` {"multi_last":["$KV.B.*","$KV.B.a","$KV.B.a","$KV.B.>","x"]}`, ` {"multi_last":["x"]}`,
	` {"multi_last":[">"],"batch":1}`, ` {"multi_last":[">"],"max_bytes":1}`, ` {"multi_last":[">"],"seq":4}`, ` {"multi_last":[">"],"no_hdr":true}`,
	` {"multi_last":[">"],"up_to_seq":2}`, ` {"multi_last":[">"],"up_to_time":"1999-01-01T00:00:00Z"}`,
	` {"multi_last":[">"],"up_to_time":"2120-01-01T00:00:00Z"}`, ` {"multi_last":[">"],"up_to_seq":2,"up_to_time":"2120-01-01T00:00:00Z"}`,
}

// Direct reads have the messages, headers and statuses of a server.
func TestReads(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		server, ours := connect(t).Conn(), overConnection(t).Conn()
		for _, nc := range []*nats.Conn{server, ours} {
			answerTo(t, nc, `$JS.API.STREAM.CREATE.KV_B {"name":"KV_B","subjects":["$KV.B.>"],"max_msgs_per_subject":3,"allow_rollup_hdrs":true,"allow_direct":true}`)
			for _, m := range []*nats.Msg{
				{Subject: "$KV.B.a", Data: []byte("1")},
				{Subject: "$KV.B.a", Data: []byte("2")},
				{Subject: "$KV.B.traced", Header: nats.Header{"Trace": {"00-1"}}, Data: []byte("3")},
				{Subject: "$KV.B.copied", Header: nats.Header{"Nats-Subject": {"x"}, "Nats-Sequence": {"77"}}, Data: []byte("4")}, // as read
				{Subject: "$KV.B.marker", Header: nats.Header{"KV-Operation": {"DEL"}}},
				{Subject: "$KV.B.a", Header: nats.Header{"Nats-TTL": {""}, "Nats-Expected-Last-Subject-Sequence": {""}}, Data: []byte("5")},
			} {
				_, err := nc.RequestMsgWithContext(t.Context(), m)
				require.NoError(t, err)
			}
		}
		for _, r := range reads {
			assert.Equal(t, read(t, server, r), read(t, ours, r), r)
		}
	})
}

// read returns the messages that answer a direct read, up to a status.
func read(t *testing.T, nc *nats.Conn, request string) (answers []string) {
	sub, err := nc.SubscribeSync(nats.NewInbox())
	require.NoError(t, err)
	defer func() { _ = sub.Unsubscribe() }()
	subject, body, _ := strings.Cut(request, " ")
	require.NoError(t, nc.PublishRequest("$JS.API.DIRECT.GET.KV_B"+subject, sub.Subject, []byte(body)))
	for {
		m, err := sub.NextMsgWithContext(t.Context())
		require.NoError(t, err, request)
		m.Header.Del("Nats-Time-Stamp")
		answers = append(answers, fmt.Sprintf("%v %q", m.Header, m.Data))
		if isBatch := strings.Contains(body, "batch") || strings.Contains(body, "multi_last"); !isBatch || m.Header.Get("Status") != "" {
			return answers
		}
	}
}
