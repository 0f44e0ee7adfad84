// Package hook gives package wal access to unexported parts of package format, whose exported names
// are part of the API. Package format sets the variable when it is initialized.
package hook

// GrowFrame allocates space for n more bytes in a *format.FrameWriter.
var GrowFrame func(frame any, n int)
