// Package allcommands gives all commands to the tests of one package, which cannot import package
// main. It is apart from clitest, so that a test within a subject can use that without an import
// cycle.
package allcommands

import (
	"github.com/revkv/kv/cmd/kv/internal/cli"
	"github.com/revkv/kv/cmd/kv/internal/commands/backups"
	"github.com/revkv/kv/cmd/kv/internal/commands/buckets"
	"github.com/revkv/kv/cmd/kv/internal/commands/keys"
	"github.com/revkv/kv/cmd/kv/internal/commands/loading"
	"github.com/revkv/kv/cmd/kv/internal/commands/locking"
	"github.com/revkv/kv/cmd/kv/internal/commands/serving"
	"github.com/revkv/kv/cmd/kv/internal/dispatch"
)

// Program has the commands of package main, without its main help. A test there compares the two.
var Program = dispatch.Program{Groups: []dispatch.Group{{
	Title:    "Commands:",
	Subjects: []cli.Subject{keys.Subject, buckets.Subject, loading.Subject, backups.Subject, locking.Subject, serving.Subject},
}}}
