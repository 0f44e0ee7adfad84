package natskv_test

import (
	"context"
	"crypto/rand"
	"fmt"
	"log"
	"net"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/revkv/kv"
	"github.com/revkv/kv/natskv"
)

// Connections to the same database exchange messages, as over a server.
func ExampleConnect() {
	db := kv.New()
	service, _ := natskv.Connect(db)
	defer service.Close()
	caller, _ := natskv.Connect(db)
	defer caller.Close()

	_, _ = service.Subscribe("greet", func(m *nats.Msg) { _ = m.Respond(fmt.Append(nil, "hello ", string(m.Data))) })
	_ = service.Flush()
	answer, err := caller.Request("greet", []byte("ann"), time.Minute)
	fmt.Println(string(answer.Data), err)
	// Output:
	// hello ann <nil>
}

// A server of its own lets a test cut the connection at a chosen moment.
func ExampleServer_Disconnect() {
	s := natskv.NewServer(kv.New())
	defer s.Close()
	lost := make(chan error, 1)
	nc, _ := nats.Connect("", nats.InProcessServer(s),
		nats.DisconnectErrHandler(func(_ *nats.Conn, err error) { lost <- err }))
	defer nc.Close()

	s.Disconnect()
	fmt.Println(<-lost)
	// Output:
	// EOF
}

// A program keeps its production options, its JetStream domain and its number of replicas.
func ExampleAcceptReplicas() {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()

	db := kv.New()
	natskv.AcceptReplicas(db)
	nc, err := natskv.Connect(db, nats.Token("from production"), nats.Secure())
	if err != nil {
		log.Fatal(err)
	}
	defer nc.Close()
	js, err := jetstream.NewWithDomain(nc, "hub")
	if err != nil {
		log.Fatal(err)
	}
	b, err := js.CreateKeyValue(ctx, jetstream.KeyValueConfig{Bucket: "orders", Replicas: 3})
	if err != nil {
		log.Fatal(err)
	}
	status, err := b.Status(ctx)
	fmt.Println(status.Config().Replicas, err)
	// Output: 3 <nil>
}

func ExampleServer_RequireAuth() {
	db, token := kv.New(), rand.Text()

	s := natskv.NewServer(db)
	defer s.Close()
	if err := s.RequireAuth(natskv.Credentials{Token: token}); err != nil {
		log.Fatal(err)
	}
	s.OnCut(func(client string, reason error) { log.Printf("disconnected %s: %v", client, reason) })
	l, err := net.Listen("tcp", "127.0.0.1:0") // NATS clients default to port 4222
	if err != nil {
		log.Fatal(err)
	}
	go s.Serve(l)

	_, err = nats.Connect(l.Addr().String(), nats.Timeout(time.Minute))
	fmt.Println(err)
	nc, err := nats.Connect(l.Addr().String(), nats.Timeout(time.Minute), nats.Token(token))
	fmt.Println(err)
	nc.Close()
	// Output:
	// nats: Authorization Violation
	// <nil>
}
