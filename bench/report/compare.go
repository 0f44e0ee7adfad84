package main

import (
	"fmt"
	"slices"
	"strings"
)

// A selection names one benchmark of revkv for a table or the chart. The first benchmark that has all parts of the name
// counts.
type selection struct{ label, name string }

// summarized are the rows of the first table.
var summarized = []selection{
	{"Get in memory, 8 goroutines", "Get/engine=kv/goroutines=8"},
	{"Put in memory, 8 goroutines", "Put/engine=kv/goroutines=8"},
	{"Create in memory, 8 goroutines", "Create/engine=kv/goroutines=8"},
	{"List all keys in order", "List/engine=kv/keys=all"},
	{"List the 100 keys of a prefix, always the same", "List/engine=kv/keys=prefix"},
	{"List the 100 keys of a prefix, a thousand in turn", "List/engine=kv/keys=prefixes"},
	{"Read all entries in order", "Scan/engine=kv"},
	{"Read the initial entries of a watcher", "WatchStart/engine=kv"},
	{"Put with 100 watchers", "Watch/engine=kv/watchers=100"},
	{"Get from a directory, 1 goroutine", "FileGet/engine=kv/goroutines=1"},
	{"Burst of unsynced Puts, 1 writer", "FilePut/engine=kv/sync=never/goroutines=1"},
	{"Burst of unsynced Puts, 64 writers", "FilePut/engine=kv/sync=never/goroutines=64"},
	{"Sustained unsynced Put, 1 writer", "Space/engine=kv/goroutines=1"},
	{"Sustained unsynced Put, 64 writers", "Space/engine=kv/goroutines=64"},
	{"Sustained unsynced Put at pebble's disk space, 1 writer", "Space/engine=kv-lazy/goroutines=1"},
	{"Sustained unsynced Put at pebble's disk space, 64 writers", "Space/engine=kv-lazy/goroutines=64"},
	{"Synced Put, 1 writer", "FilePut/engine=kv/sync=always/goroutines=1"},
	{"Synced Put, 64 writers", "FilePut/engine=kv/sync=always/goroutines=64"},
	{"Synced Put, 64 writers, 100 buckets", "Buckets/engine=kv/sync=always"},
	{"Synced transactions on 10,000 keys, 64 writers", "Transact/engine=kv/sync=always/accounts=10000/goroutines=64"},
	{"Synced transactions on 2 keys, 64 writers", "Transact/engine=kv/sync=always/accounts=2/goroutines=64"},
	{"Synced Edit of one key, 64 writers", "Edit/engine=kv/sync=always/goroutines=64"},
	{"Fsync of 1 ms: Put, 1 writer", "FilePut/engine=kv/sync=1ms/goroutines=1"},
	{"Fsync of 1 ms: Put, 64 writers", "FilePut/engine=kv/sync=1ms/goroutines=64"},
	{"Fsync of 1 ms: Put, 64 writers, 100 buckets", "Buckets/engine=kv/sync=1ms"},
	{"Fsync of 1 ms: transactions on 10,000 keys, 64 writers", "Transact/engine=kv/sync=1ms/accounts=10000/goroutines=64"},
	{"Fsync of 1 ms: transactions on 2 keys, 64 writers", "Transact/engine=kv/sync=1ms/accounts=2/goroutines=64"},
	{"Fsync of 1 ms: Edit of one key, 64 writers", "Edit/engine=kv/sync=1ms/goroutines=64"},
	{"Open 200,000 records and build two indexes, in CPU time", "Index/engine=kv/op=start"},
	{"The same with a group for each record", "UniqueIndex/engine=kv/op=start"},
	{"Find 20 records by an index, in CPU time", "Index/engine=kv/op=query"},
	{"Put a record and find the first of an index, in CPU time", "Index/engine=kv/op=write"},
	{"Open 200,000 keys, get one, close", "Short/engine=kv/keys=200k/run=get"},
	{"The same with LoadOnDemand", "Short/engine=kv-demand/keys=200k/run=get"},
	{"Open 200,000 keys, put one, close", "Short/engine=kv/keys=200k/run=put"},
	{"The same with LoadOnDemand", "Short/engine=kv-demand/keys=200k/run=put"},
	{"Open 200,000 keys, list a thousandth, close", "Short/engine=kv/keys=200k/run=list"},
	{"The same with LoadOnDemand", "Short/engine=kv-demand/keys=200k/run=list"},
	{"Open 1,000,000 keys, get one, close", "Short/engine=kv/keys=1M/run=get"},
	{"The same with LoadOnDemand", "Short/engine=kv-demand/keys=1M/run=get"},
	{"Open 1,000,000 keys, put one, close", "Short/engine=kv/keys=1M/run=put"},
	{"The same with LoadOnDemand", "Short/engine=kv-demand/keys=1M/run=put"},
	{"Open 1,000,000 keys, list a thousandth, close", "Short/engine=kv/keys=1M/run=list"},
	{"The same with LoadOnDemand", "Short/engine=kv-demand/keys=1M/run=list"},
}

// peerEngines are the engines that a user would choose instead of revkv. Baselines such as the map are not among them.
var peerEngines = []string{"buntdb", "go-memdb", "bbolt", "pebble", "pebble-default", "pebble-write", "badger", "nats-server"}

// find returns the key of the first timed benchmark that has all parts of a name.
func (r *results) find(name string) (key, bool) { return r.findUnit(name, seconds) }

// findUnit is find for the figures of any unit.
func (r *results) findUnit(name, unit string) (key, bool) {
	at := slices.IndexFunc(r.keys, func(k key) bool { return k.unit == unit && has(k.name, name) })
	if at < 0 {
		return key{}, false
	}
	return r.keys[at], true
}

// has reports whether name begins with the first of the slash-separated parts, and contains the others in any order.
func has(name, parts string) bool {
	all := strings.Split(name, "/")
	wanted := strings.Split(parts, "/")
	if all[0] != wanted[0] {
		return false
	}
	for _, part := range wanted[1:] {
		if !slices.Contains(all, part) {
			return false
		}
	}
	return true
}

// A comparison is how a figure of revkv relates to that of one peer.
type comparison struct {
	peer  string
	speed speedup
}

// compare compares a figure with that of each peer that has it.
func (r *results) compare(k key) ([]comparison, error) {
	var all []comparison
	for _, peer := range peerEngines {
		other := k.of(peer)
		if r.figures[other] == nil {
			continue
		}
		speed, err := r.speed(k, other)
		if err != nil {
			return nil, err
		}
		all = append(all, comparison{peer, speed})
	}
	return all, nil
}

// checkComplete fails if a table or the chart names a benchmark that a complete run does not have.
func (r *results) checkComplete() error {
	for _, s := range slices.Concat(summarized, charted) {
		if _, ok := r.find(s.name); !ok {
			return fmt.Errorf("there is no benchmark %s", s.name)
		}
	}
	if len(r.keysOf(service, percentiles[0])) == 0 {
		return fmt.Errorf("there is no benchmark %s", service)
	}
	for _, f := range keyFigures {
		if _, ok := r.findUnit(f.name, f.unit); !ok && !has(f.name, coldFiles) {
			return fmt.Errorf("there is no benchmark %s with the unit %s", f.name, f.unit)
		}
	}
	return nil
}
