package page_test

import (
	"testing"

	"github.com/revkv/kv/cmd/kv/internal/clitest"
	"github.com/revkv/kv/cmd/kv/internal/clitest/allcommands"
)

func TestMain(m *testing.M) {
	clitest.Use(allcommands.Program)
	m.Run()
}
