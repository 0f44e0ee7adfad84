// Package importer mentions the handles of natskv, as the package of a program does.
package importer

import "github.com/revkv/kv/natskv"

func Use(*natskv.Server, *natskv.Replica) {}
