package onserver

import (
	"context"
	"errors"
	"time"
)

// ErrReplaced means that a stream does not continue the one with which a call has begun.
var ErrReplaced = errors.New("it was recreated or restored in the meantime")

// An Identity distinguishes a stream from other streams that have had its name.
//
// The creation time alone cannot do that. If a stream is restored with several replicas, the server
// that receives the backup reports another time than its peers, until it restarts. They all report
// the same Raft group, whose name is random, and changes only with the number of replicas.
type Identity struct {
	Created time.Time `json:"created"`
	Group   string    `json:"group,omitempty"` // empty unless the stream is replicated
}

// Matches reports whether two identities belong to the same stream.
func (id Identity) Matches(other Identity) bool {
	return id.Created.Equal(other.Created) || id.Group != "" && id.Group == other.Group
}

// An info is the response to STREAM.INFO, which the leader of a stream gives.
type info struct {
	Created time.Time
	Config  struct {
		History      int  `json:"max_msgs_per_subject"`
		AllowsDirect bool `json:"allow_direct"`
		Limits       struct {
			MaxAckPending int `json:"max_ack_pending"`
		} `json:"consumer_limits"`
	}
	State struct {
		Messages  uint64
		Keys      uint64    `json:"num_subjects"`
		FirstTime time.Time `json:"first_ts"`
		Last      uint64    `json:"last_seq"`
		LastTime  time.Time `json:"last_ts"`
		Subjects  map[string]int
	}
	Cluster placement
	Total   uint64 // the subjects that match the filter of the request
}

// A placement says which servers have a stream or a consumer. It is zero without a cluster.
type placement struct {
	Group    string `json:"raft_group"`
	Leader   string
	Replicas []struct{} // besides the leader
}

func (s *Stream) info(ctx context.Context) (*info, error) {
	i := new(info)
	return i, s.call(ctx, "STREAM.INFO."+s.Name, nil, i)
}

func (s *Stream) infoWithSubjects(ctx context.Context, filter string) (*info, error) {
	i := new(info)
	return i, s.call(ctx, "STREAM.INFO."+s.Name, map[string]string{"subjects_filter": filter}, i)
}

func (i *info) identity() Identity { return Identity{Created: i.Created, Group: i.Cluster.Group} }

// hasLostSince reports whether the stream has removed a message since an earlier info.
func (i *info) hasLostSince(earlier *info) bool {
	written := i.State.Last - earlier.State.Last
	return i.State.Messages != earlier.State.Messages+written
}

// isUnwrittenSince reports whether the stream ends with the same write as in an earlier info.
func (i *info) isUnwrittenSince(earlier *info) bool {
	return i.State.Last == earlier.State.Last && i.State.LastTime.Equal(earlier.State.LastTime)
}

// Count returns how many messages of a key the leader of the stream holds.
func (s *Stream) Count(ctx context.Context, key string) (int, error) {
	i, err := s.infoWithSubjects(ctx, s.Prefix+key)
	count := 0
	for _, n := range i.State.Subjects {
		count += n
	}
	return count, err
}
