package natskv_test

import (
	"flag"

	"github.com/revkv/kv/natskv/internal/testutil"
)

var (
	configOf      = testutil.ConfigOf
	openDirectory = testutil.OpenDirectory
	inBubbles     = testutil.InBubbles
	newBucket     = testutil.NewBucket
	play          = testutil.Play
	draw          = testutil.Draw
	history       = testutil.History
	connect       = testutil.Connect
)

var seed = flag.Uint64("seed", 0, "the seed of the first random run")
