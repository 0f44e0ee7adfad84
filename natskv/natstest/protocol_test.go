package natstest

import (
	"bufio"
	"encoding/json"
	"fmt"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/natskv"
)

// Clients in other languages write commands in their own way, and rely on other defaults than the
// Go client. "~" stands for the end of a line. The connection of an earlier one can still be open, with its subscription to "a".
var conversations = []string{
	`SUB a 1~PUB a 1~x~`,
	`CONNECT {}~SUB a 1~PUB a 1~x~`,
	`CONNECT {"verbose":false}~SUB a 1~PUB a 1~x~`,
	`CONNECT {"verbose":false,"pedantic":false}~SUB a 1~PUB a 1~x~UNSUB 1~PUB a 1~x~`,
	`CONNECT {"verbose":false}~CONNECT {"echo":false}~SUB a 1~PUB a 1~x~`,
	`CONNECT {"verbose":false}~PUB a.* 1~x~PUB a..b 1~x~`,
	`CONNECT {"verbose":false,"pedantic":false}~SUB > 1~PUB a.* 1~x~PUB b 1~x~`,
	"CONNECT\t{\"verbose\":false}~SUB\ta\t\t1~PUB\ta\t1~x~PUB  a   1  ~x~",
	`connect {"verbose":false}~sub a 1~pub a 1~x~`,
	`CONNECT {"verbose":false,"headers":true}~SUB a 1~HPUB a r 12 13~NATS/1.0~~x~`,
	`CONNECT {"verbose":false,"headers":true,"no_responders":true}~SUB r 1~PUB nobody r 1~x~`,
	`CONNECT {"verbose":false,"headers":false,"no_responders":true}~SUB r 1~PUB nobody r 1~x~`,
	`CONNECT {"verbose":false}~SUB a 1~UNSUB 1 2~PUB a 1~1~PUB a 1~2~PUB a 1~3~`,
	`CONNECT {"verbose":false}~SUB a..b 1~SUB a 1~PUB a 1~x~`,
	`CONNECT {"verbose":false}~+OK~PONG~SUB a 1~PUB a 1~x~`,
	`CONNECT {"verbose":false}~PUB a 2~x~`,
	`CONNECT {"verbose":false}~HELLO~`,
	`CONNECT {"verbose":false}~INFO {}~`,
	`CONNECT {"verbose":false}~PING ~`,
	`CONNECT {"verbose":false}~SUB a~`,
	`CONNECT {"verbose":false}~PUB a~`,
	`CONNECT {"verbose":false}~UNSUB~`,
	`CONNECT hello~`,
}

// Each conversation has the lines of a server.
func TestProtocol(t *testing.T) {
	s, err := server.NewServer(&server.Options{Host: "127.0.0.1", Port: -1, NoLog: true, NoSigs: true})
	require.NoError(t, err)
	s.Start()
	t.Cleanup(func() {
		s.Shutdown()
		s.WaitForShutdown()
	})
	require.True(t, s.ReadyForConnections(time.Minute))
	l, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	ours := natskv.NewServer(kv.New())
	t.Cleanup(ours.Close)
	go func() { _ = ours.Serve(l) }()

	serverInfo, _ := talk(t, s.Addr(), "")
	ourInfo, _ := talk(t, l.Addr(), "")
	for field := range serverInfo {
		if field != "xkey" && field != "git_commit" { // for encrypted authentication, and only of released servers
			assert.Contains(t, ourInfo, field)
		}
	}
	for _, c := range conversations {
		t.Run(c, func(t *testing.T) {
			_, want := talk(t, s.Addr(), c)
			_, got := talk(t, l.Addr(), c)
			assert.Equal(t, want, got)
		})
	}
}

// talk returns the info of a server, and its lines up to the answer of a last PING.
func talk(t *testing.T, to net.Addr, commands string) (info map[string]any, lines string) {
	conn, err := net.Dial("tcp", to.String())
	require.NoError(t, err)
	defer conn.Close()
	_, err = fmt.Fprint(conn, strings.ReplaceAll(commands, "~", "\r\n")+"PING\r\n")
	require.NoError(t, err)
	in := bufio.NewReader(conn)
	first, err := in.ReadString('\n')
	require.NoError(t, err)
	require.NoError(t, json.Unmarshal([]byte(strings.TrimPrefix(first, "INFO ")), &info))
	for {
		line, err := in.ReadString('\n')
		switch {
		case err != nil:
			return info, "closed" // a server does not always say why
		case strings.HasPrefix(line, "PONG"):
			return info, lines
		case strings.HasPrefix(line, "INFO"): // again, for clients that follow changes of a cluster
		case strings.HasPrefix(line, "PING"): // a server measures the round trip after two seconds
		default:
			lines += strings.TrimRight(line, "\r\n") + "~"
		}
	}
}
