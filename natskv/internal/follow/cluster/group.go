package cluster

import (
	"context"
	"errors"
	"sync"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/revkv/kv"
	"github.com/revkv/kv/internal/engine"
	"github.com/revkv/kv/natskv/internal/jserr"
)

// A group commits independent transactions as one atomic batch, with one message ID and in one
// turn. lane.go explains how it is formed.
//
// The server rejects a batch as a whole, but a caller must not get an error that another
// transaction has caused, such as that for an oversized value. So the participants share only two
// results, a success and an unknown outcome. After any other result they try again:
//
//	a participant conflicts, or is cancelled    the others form a new group (errRegroup)
//	any other error                             each commits alone, for its own result (errAlone)
//
// Both require certainty that the batch is not stored, or a participant could be applied twice. The
// group therefore looks for the outcome of a send for as long as any participant is waiting.
//
// After a success, each participant takes its part of the revisions. If T1 has two writes, T2 has
// one, and the batch ends at revision 12, then T1 returns 11 and T2 returns 12.
type group struct {
	commit       *commit
	participants []*participant
	present      sync.WaitGroup // the participants that have not returned

	decided  chan struct{} // closed when the fields below are final
	delivery delivery
	last     uint64
	err      error
}

func newGroup(b *bucket, participants []*participant, t *turn) *group {
	proposals := make([]*engine.Proposal, len(participants))
	for i, p := range participants {
		proposals[i] = p.proposal
	}
	c := &commit{bucket: b, proposal: engine.Join(proposals), shared: true, hasRemovals: true, turn: t}
	g := &group{commit: c, participants: participants, decided: make(chan struct{})}
	g.present.Add(len(participants))
	return g
}

// run commits the group, and passes on its lane. It has a goroutine of its own, because it can
// outlast any participant.
func (g *group) run(l *lane) {
	awaited, abandon := context.WithCancel(context.Background())
	go func() {
		g.present.Wait()
		abandon()
	}()
	d := &g.delivery
	defer d.end()
	g.last, g.err = g.store(awaited)
	g.commit.Release()
	close(g.decided)
	// The next leader needs a cache that has this commit, or its stream guard would fail.
	if g.err == nil {
		d.bucket.awaitChange(awaited, g.last-1, conflictPause)
	}
	l.passOn()
	<-awaited.Done() // the participants need the receipt
}

// store returns the last revision of the group, kv.ErrOutcomeUnknown, errRegroup or errAlone.
func (g *group) store(awaited context.Context) (last uint64, err error) {
	complete, cancel := context.WithCancel(awaited)
	defer cancel()
	for _, p := range g.participants {
		defer context.AfterFunc(p.ctx, cancel)()
	}
	d := &g.delivery
	d.awaited = awaited
	last, err = g.commit.store(complete, d)
	if err != nil {
		last, err = d.settleDispute(awaited, err)
	}
	_, isConflict := err.(*engine.TxConflict)
	switch {
	case err == nil, errors.Is(err, kv.ErrOutcomeUnknown):
		return last, err
	case isConflict, err == errRegroup, complete.Err() != nil:
		return 0, errRegroup
	}
	return 0, errAlone
}

// result waits for the group, and completes the commit of a participant.
func (g *group) result(c *commit, p *participant) (last uint64, err error) {
	defer g.present.Done()
	grace, cancel := withGrace(p.ctx)
	defer cancel()
	select {
	case <-g.decided:
	case <-grace.Done():
		return 0, outcomeUnknown(opWrite, c.bucket.name, p.ctx.Err())
	}
	if g.err != nil {
		return 0, g.err
	}
	d := &g.delivery
	end := p.offset + len(p.proposal.Writes)
	last = g.last - uint64(len(d.writes)-end)
	if err := c.finish(p.ctx, d.part(p), last); err != nil {
		return 0, err
	}
	return last, nil
}

// part returns a copy of a completed delivery that has only the writes of a participant.
func (d *delivery) part(p *participant) *delivery {
	from, to := p.offset, p.offset+len(p.proposal.Writes)
	part := *d
	part.awaited = p.ctx
	part.plan = new(*d.plan)
	part.writes = d.writes[from:to]
	part.messages = d.messages[from:to]
	if d.exposed.due != nil {
		part.exposed.due = d.exposed.due[from:to]
	}
	return &part
}

// mayConcernOneParticipant reports whether the error of a send is a rejection other than by a
// guard.
func mayConcernOneParticipant(err error) bool {
	_, rejected := errors.AsType[*jetstream.APIError](err)
	return rejected && !jserr.IsConflict(err)
}
