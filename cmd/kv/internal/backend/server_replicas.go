package backend

import (
	"cmp"
	"errors"
	"fmt"

	"github.com/nats-io/nats.go/jetstream"
)

// DefaultReplicas is how many servers of a cluster store a new bucket, as with natskv.OpenCluster.
const DefaultReplicas = 3

const (
	codeNoPeers             jetstream.ErrorCode = 10005
	codeReplicasUnsupported jetstream.ErrorCode = 10074
)

// Replicas says how many servers should store a new bucket. The zero value is the default.
type Replicas struct {
	Required  int // the user's choice
	Preferred int // that of a backup, which yields to a single server or a smaller cluster
}

// withReplicas calls create with the number of replicas. Only a single server gets one by default: a
// cluster that rejects three, as for the limits of an account, causes an error.
func (s *Server) withReplicas(r Replicas, create func(replicas int) error) error {
	switch {
	case r.Required > 0:
		return create(r.Required)
	case s.isSingle():
		return create(1)
	}
	replicas := cmp.Or(r.Preferred, DefaultReplicas)
	err := create(replicas)
	if replicas > DefaultReplicas && hasCode(err, codeNoPeers) {
		replicas = DefaultReplicas
		err = create(replicas)
	}
	switch {
	case hasCode(err, codeReplicasUnsupported): // a single server behind a leaf node or a domain
		return create(1)
	case isRejection(err) && replicas > 1:
		return fmt.Errorf("%w\nThe bucket would have %d replicas. --replicas sets another number.", err, replicas)
	}
	return err
}

// isSingle reports whether JetStream is known to run without a cluster. A leaf node has the name of a
// cluster even if it is alone.
func (s *Server) isSingle() bool { return s.runsJetStream() && s.conn.ConnectedClusterName() == "" }

// runsJetStream reports whether the streams are on the server of the connection, or in its cluster.
func (s *Server) runsJetStream() bool {
	hasJetStream, _ := s.conn.ConnectedServerJetStream()
	return hasJetStream && s.apiPrefix == ""
}

func hasCode(err error, code jetstream.ErrorCode) bool {
	api, ok := errors.AsType[*jetstream.APIError](err)
	return ok && api.ErrorCode == code
}
