package adapter_test

import "github.com/revkv/kv/natskv/internal/testutil"

var (
	inBubbles = testutil.InBubbles
	newBucket = testutil.NewBucket
	play      = testutil.Play
)
