// Package hook gives package share access to unexported parts of package kv, which sets the
// variables when it is initialized. No other package uses it.
package hook

import "time"

var (
	// Directory returns the directory whose lock a *kv.DB holds, or why it holds none.
	Directory func(db any) (string, error)

	// Created returns the creation time of a *kv.Bucket, which Status would load all keys for.
	Created func(bucket any) int64

	// Flatten copies a *kv.Op to an Op, and Restore does the reverse.
	Flatten, Restore func(op any, flat *Op)
)

// An Op has the fields of a kv.Op. It is part of the protocol of package share.
type Op struct {
	Kind     uint8
	Checked  bool
	AnyKey   bool
	Key      string
	Value    []byte
	Revision uint64
	TTL      time.Duration
	Deadline int64
	KeepTTL  bool
	Headers  map[string][]string
	Fault    *Fault
}

// A Fault has the fields of a kv.OptionError.
type Fault struct{ Op, Option, Reason string }
