package natstest

import (
	"encoding/json"
	"fmt"
	"regexp"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/nats-io/nats.go"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// Requests of clients in any language, with the subject and the body. The answers must have the
// fields of a server, because each client reads others of them.
var requests = []string{
	`$JS.API.INFO`,
	`$JS.API.STREAM.CREATE.KV_B {"name":"KV_B","subject":["$KV.B.>"]}`,
	`$JS.API.STREAM.CREATE.KV_B {"name":"KV_B","subjects":["$KV.B.>"],"max_msgs_per_subject":5,"allow_rollup_hdrs":true,"deny_delete":true,"discard":"new"}`,
	`$JS.API.STREAM.INFO.KV_B`,
	`$KV.B.a 1`,
	`$KV.B.b 2`,
	`$KV.B.a 3`,
	`$JS.API.INFO`,
	`$JS.API.STREAM.CREATE.KV_D {"name":"KV_D","subjects":["$KV.D.>"],"max_msgs_per_subject":1,"max_age":3600000000000,"max_bytes":1000,"discard":"new"}`,
	`$KV.D.a 1`,
	`$JS.API.INFO`,
	`$JS.API.STREAM.MSG.GET.KV_D {"seq":1}`,
	`$JS.API.STREAM.DELETE.KV_D`,
	`$JS.API.STREAM.INFO.KV_B`,
	`$JS.API.STREAM.INFO.KV_B {"subjects_filter":">"}`,
	`$JS.API.STREAM.INFO.KV_B {"subjects_filter":">","offset":1}`,
	`$JS.API.STREAM.INFO.KV_B {"subjects_filter":"$KV.B.x"}`,
	`$JS.API.STREAM.INFO.KV_B {"deleted_details":true}`,
	`$JS.API.STREAM.NAMES`,
	`$JS.API.STREAM.NAMES {"offset":5}`,
	`$JS.API.STREAM.LIST`,
	`$JS.API.STREAM.LIST {"subject":"$KV.C.>"}`,
	`$JS.API.STREAM.MSG.GET.KV_B {"seq":1}`,
	`$JS.API.STREAM.MSG.GET.KV_B {"seq":9}`,
	`$JS.API.STREAM.MSG.GET.KV_B {"last_by_subj":"$KV.B.b"}`,
	`$JS.API.STREAM.MSG.DELETE.KV_B {"seq":1}`,
	`$JS.API.CONSUMER.NAMES.KV_B`,
	`$JS.API.CONSUMER.LIST.KV_B`,
	`$JS.API.CONSUMER.CREATE.KV_B.push {"stream_name":"KV_B","config":{"name":"push","deliver_subject":"x","mem_storage":true,"filter_subject":"$KV.B.a"}}`,
	`$JS.API.CONSUMER.CREATE.KV_B.pull {"stream_name":"KV_B","config":{"durable_name":"pull","deliver_policy":"last_per_subject","filter_subject":"$KV.B.>"}}`,
	`$JS.API.CONSUMER.INFO.KV_B.push`,
	`$JS.API.CONSUMER.INFO.KV_B.none`,
	`$JS.API.CONSUMER.NAMES.KV_B`,
	`$JS.API.CONSUMER.DELETE.KV_B.push`,
	`$JS.API.CONSUMER.DELETE.KV_B.none`,
	`$JS.API.CONSUMER.CREATE.KV_B {"stream_name":"KV_B","config":{"deliver_subject":"x"}}`,
	`$JS.API.STREAM.PURGE.KV_B {"filter":"$KV.B.a*"}`,
	`$JS.API.STREAM.PURGE.KV_B {"filter":"$KV.B.a"}`,
	`$JS.API.STREAM.INFO.KV_B`,
	`$JS.API.STREAM.CREATE.KV_B {"name":"KV_B","subjects":["$KV.B.>"],"max_msgs_per_subject":6,"allow_rollup_hdrs":true,"deny_delete":true,"discard":"new"}`,
	`$JS.API.STREAM.CREATE.KV_C {"name":"KV_C","subjects":["$KV.C.>"],"max_msgs_per_subject":5,"max_consumers":0,"num_replicas":0,"sources":[],"mirror":null,"metadata":null}`,
	`$KV.C.a 1`,
	`$KV.C.b 2`,
	`$JS.API.STREAM.UPDATE.KV_C {"name":"KV_C","subjects":["$KV.C.>"],"max_msgs_per_subject":5,"persist_mode":"","pedantic":true}`,
	`$JS.API.STREAM.INFO.KV_C x`,
	`$JS.API.STREAM.NAMES x`,
	`$JS.API.STREAM.MSG.GET.KV_C`,
	`$JS.API.STREAM.MSG.GET.KV_C {}`,
	`$JS.API.STREAM.MSG.GET.KV_C {"seq":2,"last_by_subj":"$KV.C.a"}`,
	`$JS.API.STREAM.MSG.GET.KV_C {"seq":2,"batch":1}`,
	`$JS.API.STREAM.MSG.GET.KV_C {"start_time":"2020-01-02T15:04:05Z"}`,
	`$JS.API.STREAM.MSG.GET.KV_C {"start_time":"2020-01-02T15:04:05Z","next_by_subj":"$KV.C.b"}`,
	`$JS.API.STREAM.MSG.GET.KV_C {"start_time":"2120-01-02T15:04:05Z"}`,
	`$JS.API.STREAM.MSG.DELETE.KV_C {}`,
	`$JS.API.STREAM.MSG.DELETE.KV_C {"seq":1}`,
	`$JS.API.STREAM.MSG.DELETE.KV_C {"seq":1}`,
	`$JS.API.STREAM.DELETE.KV_C {"force":true}`,
	`$JS.API.CONSUMER.CREATE.KV_C.a.$KV.C.b {"stream_name":"KV_C","config":{"deliver_subject":"x","filter_subject":"$KV.C.b"}}`,
	`$JS.API.CONSUMER.CREATE.KV_C.b.$KV.C.a {"stream_name":"KV_C","config":{"deliver_subject":"x","filter_subject":"$KV.C.>"}}`,
	`$JS.API.CONSUMER.CREATE.KV_C.b {"stream_name":"KV_C","config":{"deliver_subject":"x.>"}}`,
	`$JS.API.CONSUMER.CREATE.KV_C.b {"stream_name":"KV_C","config":{"deliver_subject":"$KV.C.a"}}`,
	`$JS.API.CONSUMER.CREATE.KV_C.b {"stream_name":"KV_C","config":{"deliver_subject":"x","flow_control":true}}`,
	`$JS.API.CONSUMER.CREATE.KV_C.b {"config":{}}`,
	`$JS.API.CONSUMER.CREATE.KV_C.b {"stream_name":"KV_C","config":{"opt_start_seq":4}}`,
	`$JS.API.CONSUMER.CREATE.KV_C.b {"stream_name":"KV_C","config":{"deliver_policy":"by_start_sequence"}}`,
	`$JS.API.CONSUMER.CREATE.KV_C.b {"stream_name":"KV_C","config":{"deliver_policy":"last_per_subject"}}`,
	`$JS.API.CONSUMER.DURABLE.CREATE.KV_C.b {"stream_name":"KV_C","config":{}}`,
	`$JS.API.CONSUMER.CREATE.KV_C.b {"stream_name":"KV_C","config":{"name":"b","deliver_policy":"last_per_subject","filter_subjects":["$KV.C.>"],"priority_policy":"none","backoff":[],"sample_freq":""}}`,
	`$JS.API.CONSUMER.INFO.KV_C.a {"a":1}`,
	`$JS.API.CONSUMER.DELETE.KV_C.a {"a":1}`,
	`$JS.API.CONSUMER.CREATE.KV_C.b {"stream_name":"KV_C","config":{"name":"b","filter_subjects":[""]}}`,
	`$JS.API.CONSUMER.CREATE.KV_C.paused {"stream_name":"KV_C","config":{"name":"paused","pause_until":"0001-01-01T00:00:00Z"}}`,
	`$JS.API.CONSUMER.CREATE.KV_C.b {"stream_name":"KV_C","config":{"name":"b","deliver_policy":"last_per_subject","filter_subjects":["$KV.C.>","$KV.C.a"]}}`,
	`$JS.API.CONSUMER.INFO.KV_C.b`,
	`$JS.API.CONSUMER.CREATE.KV_C.c {"stream_name":"KV_C","config":{"deliver_subject":"$JS.API.STREAM.DELETE.KV_C"}}`,
	`$JS.API.CONSUMER.CREATE.KV_C.c {"stream_name":"KV_C","config":{"deliver_subject":"a..b"}}`,
	`$JS.API.CONSUMER.CREATE.KV_C.c {"stream_name":"KV_C","config":{"num_replicas":-1}}`,
	`$JS.API.CONSUMER.CREATE.KV_C.c {"stream_name":"KV_C","config":{"priority_timeout":5}}`,
	`$JS.API.CONSUMER.CREATE.KV_C.c {"stream_name":"KV_C","config":{"description":"` + strings.Repeat("x", 4097) + `"}}`,
	`$JS.API.CONSUMER.CREATE.KV_C.c {"stream_name":"KV_C","config":{},"action":"replace"}`,
	`$JS.API.CONSUMER.LIST.KV_C`,
	`$JS.API.STREAM.DELETE.KV_C`,
	`$JS.API.STREAM.DELETE.KV_B`,
	`$JS.API.STREAM.INFO.KV_B`,
	`$JS.API.STREAM.NAMES`,
	`$JS.API.STREAM.LIST`,
	`$JS.API.CONSUMER.NAMES.KV_B`,
}

// Answers have the same fields and values as those of a server.
func TestAnswers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		server, ours := connect(t).Conn(), overConnection(t).Conn()
		for _, r := range requests {
			assert.Equal(t, answerTo(t, server, r), answerTo(t, ours, r), "%.200s", r)
			synctest.Wait() // a server counts some things after it has answered
		}
	})
}

var volatile = regexp.MustCompile(`"(created|ts|first_ts|last_ts|time|last_active|leader)": "[^"]*"|"name": "[0-9A-Za-z]{8,}"`)

// answerTo returns the answer to a request, indented and with its fields in order.
func answerTo(t *testing.T, nc *nats.Conn, request string) string {
	subject, body, _ := strings.Cut(request, " ")
	m, err := nc.RequestWithContext(t.Context(), subject, []byte(body)) // the other methods share timers between bubbles
	require.NoError(t, err, request)
	var answer map[string]any
	require.NoError(t, json.Unmarshal(m.Data, &answer), "%s", m.Data)
	if err := answer["error"]; err != nil {
		answer = map[string]any{"type": answer["type"], "error": err} // a server adds an empty result
	}
	text, err := json.MarshalIndent(answer, "", " ")
	require.NoError(t, err)
	return fmt.Sprintf("%s\n", volatile.ReplaceAll(text, []byte(`"$1": "changes"`)))
}
