package onserver

import (
	"slices"
	"time"
)

// A linearizable read needs the last revision from the current leader. But a stream info involves
// no quorum: a member without a leader responds too, and so does a leader that a partition has
// deposed, which lacks the writes of its successor. The name of the leader in the info therefore
// proves nothing.
//
// The info also says when the leader last heard from each peer, and peers respond to a heartbeat
// every second. The responding leader has all acknowledged writes in two cases:
//
//   - It has heard from every peer within LeaderLease. None of them can have called an election,
//     which takes four seconds without a heartbeat.
//   - It has heard from a majority after the read began. In a quiet bucket, the read must wait for
//     the next heartbeat for that.
//
// A majority within the lease would not be enough. Suppose that the leader A heard from B half a
// second ago, and from C five seconds ago. C may have called an election since, and B would vote
// for it at once, although B has just heard from A. So one silent peer forces the second case.

// LeaderLease is how long a peer that the leader has heard from calls no election.
const LeaderLease = 2500 * time.Millisecond

// A Group is the Raft group of a stream, as the member that has responded to a stream info sees it.
type Group struct {
	Replicas int    // in the configuration of the stream
	Leader   string // or ""
	Peers    []Peer // the other members
}

// A Peer is another member of a [Group].
type Peer struct {
	Name    string
	Current bool
	Active  time.Duration // since it was last heard from; 0 also stands for never
}

// IsFromLeader reports whether the stream info with a group is current for a read. elapsed is the time
// from the beginning of the read to the request of this info.
func (g Group) IsFromLeader(elapsed time.Duration) bool {
	if len(g.Peers) == 0 { // a member that has just started can know no peers
		return g.Leader != "" || g.Replicas <= 1
	}
	isLeader := func(peer Peer) bool { return peer.Name == g.Leader }
	if g.Leader == "" || slices.ContainsFunc(g.Peers, isLeader) { // another member has responded
		return false
	}
	members := 1 + len(g.Peers)
	return g.heardWithin(LeaderLease) == members || 2*g.heardWithin(min(elapsed, LeaderLease)) > members
}

// heardWithin counts the leader and the peers that it has heard from within a time.
func (g Group) heardWithin(d time.Duration) int {
	n := 1
	for _, peer := range g.Peers {
		wasHeard := peer.Active > 0 || peer.Current
		if wasHeard && peer.Active < d {
			n++
		}
	}
	return n
}
