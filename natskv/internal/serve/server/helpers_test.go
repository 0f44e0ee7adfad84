package server_test

import "github.com/revkv/kv/natskv/internal/testutil"

var (
	configOf      = testutil.ConfigOf
	openDirectory = testutil.OpenDirectory
	inBubbles     = testutil.InBubbles
	newBucket     = testutil.NewBucket
	play          = testutil.Play
	history       = testutil.History
	connect       = testutil.Connect
)
