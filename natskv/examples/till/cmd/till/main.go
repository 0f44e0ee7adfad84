// Till looks up prices in a bucket on a NATS server, even while the server is unreachable. See
// package till.
//
//	till /var/lib/till nats://127.0.0.1:4222
package main

import (
	"context"
	"log"
	"os"

	"github.com/revkv/kv/natskv/examples/till"
)

func main() {
	if len(os.Args) != 3 {
		log.Fatal("usage: till <directory> <server>")
	}
	if err := till.Run(context.Background(), os.Args[1], os.Args[2], os.Stdin, os.Stdout); err != nil {
		log.Fatal(err)
	}
}
