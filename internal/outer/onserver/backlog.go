package onserver

import (
	"cmp"
	"slices"
)

const (
	// maxBacklogBytes limits the backlog of a listing of all revisions.
	maxBacklogBytes = 8 << 20

	// messageOverhead is about the memory of a Message without its data.
	messageOverhead = 512
)

// A backlog holds messages, and trims the history of each key as the stream does.
type backlog struct {
	depth int // no limit unless it is positive
	keys  map[string][]*Message
	bytes int
}

// add adds a message that is newer than all others.
func (b *backlog) add(m *Message) {
	if b.keys == nil {
		b.keys = map[string][]*Message{}
	}
	history := b.keys[m.Subject]
	if b.depth > 0 && len(history) == b.depth {
		b.bytes -= len(history[0].Data) + messageOverhead
		history = slices.Delete(history, 0, 1)
	}
	b.keys[m.Subject] = append(history, m)
	b.bytes += len(m.Data) + messageOverhead
}

// drain removes all messages, and returns them in order of revision.
func (b *backlog) drain() (messages []*Message) {
	for _, history := range b.keys {
		messages = append(messages, history...)
	}
	slices.SortFunc(messages, func(x, y *Message) int { return cmp.Compare(x.Revision, y.Revision) })
	b.keys = nil
	b.bytes = 0
	return messages
}
