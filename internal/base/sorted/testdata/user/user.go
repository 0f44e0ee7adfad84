// Package user mentions the handles of the library, as the package of a program does.
package user

import "github.com/revkv/kv"

func Use(*kv.DB, *kv.Bucket, *kv.Tx, *kv.Watcher, *kv.Copy, *kv.Replica) {}
