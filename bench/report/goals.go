package main

import (
	"fmt"
	"slices"
	"strings"
)

// compared are the rows of the first table: what a user does, and the benchmark that measures it. The first one
// that has all parts of the name counts.
var compared = []struct{ label, name string }{
	{"Get", "Get/engine=kv/goroutines=8"},
	{"Put", "Put/engine=kv/goroutines=8"},
	{"Put only if the key is new", "Create/engine=kv/goroutines=8"},
	{"list all keys in order", "List/engine=kv/keys=all"},
	{"list a hundred keys of one prefix", "List/engine=kv/keys=prefix"},
	{"read all entries in order", "Scan/engine=kv"},
	{"read all entries of a new watcher", "WatchStart/engine=kv"},
	{"write a key with 100 watchers", "Watch/engine=kv/watchers=100"},
	{"Get from a directory", "FileGet/engine=kv/goroutines=1"},
	{"Put in a directory, not synced", "FilePut/engine=kv/sync=never/goroutines=1"},
	{"the same, 64 goroutines", "FilePut/engine=kv/sync=never/goroutines=64"},
	{"Put in a directory, synced", "FilePut/engine=kv/sync=always/goroutines=1"},
	{"the same, 64 goroutines", "FilePut/engine=kv/sync=always/goroutines=64"},
	{"a transaction in a directory, synced, 64 goroutines", "Transact/engine=kv/sync=true/accounts=10000/goroutines=64"},
}

// comparedWith are the columns of the first table.
var comparedWith = []string{"buntdb", "go-memdb", "bbolt", "pebble", "badger", "nats-server"}

// A goal is for all benchmarks that have the parts of its name. In the first table every peer has the goal 1.
type goal struct {
	name  string
	peer  string  // the part of the name that is different for the peer
	speed float64 // how many times as fast as the peer a benchmark must be
}

// A limit is the largest figure that a benchmark may report.
type limit struct {
	key
	most float64
}

var goals = []goal{
	{"Get/engine=kv/goroutines=1", "engine=map", 0.8},
	{"Get/engine=kv/goroutines=8", "engine=map", 1},
	{"Get/engine=kv/goroutines=64", "engine=map", 1},
	{"Put/engine=kv/goroutines=1", "engine=map", 0.55},
	{"Put/engine=kv/goroutines=8", "engine=map", 0.8},
	{"Put/engine=kv/goroutines=64", "engine=map", 0.8},
	{"Watch/engine=kv", "engine=nats-server", 10},
	{"FileGet/engine=kv", "engine=bbolt", 1.5},
	{"FilePut/engine=kv/sync=never/goroutines=1", "engine=pebble", 1.1},
	{"FilePut/engine=kv/sync=always/goroutines=1", "engine=append", 1},
	{"FilePut/engine=kv/sync=always/goroutines=64", "engine=pebble", 1.3},
	{"Open/engine=kv", "engine=map", 2},
	{"Transact/engine=kv/sync=false/accounts=10000", "engine=bbolt", 5},
	{"Transact/engine=kv/sync=true/accounts=10000", "engine=bbolt", 2},
	{"Transact/engine=kv/sync=false/accounts=2", "engine=bbolt", 3},
	{"Queue/engine=kv/finished=many", "finished=none", 0.5},
	{"List/engine=natskv", "engine=kv", 0.5},
	{"Watch/engine=natskv/watchers=1000", "engine=kv", 0.5},
	{"Get/engine=connect", "engine=nats-server", 2},
	{"Put/engine=connect", "engine=nats-server", 2},
}

var limits = []limit{
	{key{"Heap/engine=kv", "B/key"}, 150},
	{key{"Space/engine=kv", "disk/live"}, 2},
	{key{"Neighbour/engine=kv/beside=million", seconds}, 0.05},
	{key{"Storm/engine=kv", "slowest-ms"}, 20},
}

// reasons say why a benchmark is behind a peer or a goal. The first one whose parts both names have counts.
var reasons = []struct{ name, peer, why string }{
	{"Get", "engine=map", "a Get also finds the newest published revision and checks its deadline"},
	{"Put", "engine=map", "a Put also allocates a revision and links it with those before it"},
	{"List/keys=prefix", "engine=buntdb", "revkv opens a snapshot first; BuntDB blocks writers during the list"},
	{"List/keys=prefix", "engine=go-memdb", "go-memdb has the entries of a prefix in one part of its tree, and neither expiry nor history"},
	{"List/engine=natskv/keys=prefix", "engine=kv", "a lister of the client has the keys in order of revision, and a channel, which alone takes twice as long as revkv"},
	{"FileGet", "engine=buntdb", "BuntDB has all values in memory"},
	{"Get", "engine=nats-server", "the client, which is the same, takes two thirds of the time of a call or more: see engine=client"},
	{"Put", "engine=nats-server", "the client, which is the same, takes two thirds of the time of a call or more: see engine=client"},
	{"WatchStart", "engine=buntdb", "revkv delivers entries in order of revision, each with its time; BuntDB reads its tree"},
	{"FilePut/sync=always", "engine=pebble", "both wait for the same disk"},
	{"FilePut/sync=always", "engine=append", "both wait for the same disk"},
	{"Open", "engine=map", "revkv reads its files, and how much of them the system has in memory changes from round to round"},
	{"Scan", "engine=buntdb", "revkv lists keys and looks up each entry, with its revision and times; BuntDB has the values in its tree"},
	{"FileGet", "engine=bbolt", "most of the time waits for memory: the index, the revision, its key and its record. With 1,000 keys, which fit the processor's cache, revkv takes a third of the time of bbolt"},
	{"FilePut/sync=never", "engine=pebble", "revkv looks up the newest revision of each key, passes each write to the operating system, and compacts enough to stay below twice the live bytes; pebble does none of these"},
}

// reason returns why a benchmark is behind a peer, or nothing.
func reason(name, peer string) string {
	for _, r := range reasons {
		if has(name, r.name) && r.peer == peer {
			return r.why
		}
	}
	return ""
}

// has reports whether name has all parts of a goal's name. An empty first part stands for any benchmark.
func has(name, parts string) bool {
	all := strings.Split(name, "/")
	for i, part := range strings.Split(parts, "/") {
		if i == 0 && part != "" && part != all[0] || i > 0 && !slices.Contains(all, part) {
			return false
		}
	}
	return true
}

// checkGoals fails if goals or the chart name benchmarks that a complete run does not have.
func (r *results) checkGoals() error {
	var names []string
	for _, g := range goals {
		names = append(names, g.name, change(g.name, g.peer))
	}
	for _, l := range limits {
		names = append(names, l.name)
	}
	for _, c := range slices.Concat(compared, charted) {
		names = append(names, c.name)
	}
	for _, r := range reasons {
		names = append(names, r.name)
	}
	for _, name := range names {
		if !slices.ContainsFunc(r.keys, func(k key) bool { return has(k.name, name) }) {
			return fmt.Errorf("there is no benchmark %s", name)
		}
	}
	return nil
}
