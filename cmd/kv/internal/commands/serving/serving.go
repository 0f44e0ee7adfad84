// Package serving has the commands that offer the buckets to other programs. Package page
// implements the web interface.
//
//	serve.go   serve
//	ui.go      ui; browser.go opens the browser, and detach_unix.go and detach_other.go detach it
//	listen.go  the loopback address of both
package serving

import "github.com/revkv/kv/cmd/kv/internal/cli"

// Subject is what this package adds to the program.
var Subject = cli.Subject{
	Commands: []cli.Definition{serve, showPage},
}
