package natskv

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/revkv/kv"
	"github.com/revkv/kv/natskv/internal/broker"
)

// republish has the changes of a bucket sent to plain subscribers from now on, as its configuration says.
func (d *database) republish(b *kv.Bucket) {
	d.opening.Lock()
	defer d.opening.Unlock()
	if len(*d.servers.Load()) > 0 {
		d.stream(b).republish(republishOf(new(b.Config())))
	}
}

// republish follows a setting, which is nil to send nothing. If that is the same as before, no change is missed.
func (s *stream) republish(set *jetstream.RePublish) {
	if old := s.republisher.Load(); old != nil && set != nil && old.RePublish == *set {
		return
	} else if old != nil {
		old.mu.Lock()
		old.changes.end()
		old.mu.Unlock()
		s.republisher.Store(nil)
	}
	if set == nil {
		return
	}
	ctx, r := context.Background(), &republisher{RePublish: *set, stream: s, newest: map[string]uint64{}}
	var last kv.Entry
	for last = range scan(ctx, s.bucket, nil, kv.MetaOnly()).entries { // it reads no values, and fails only if watch does
		r.newest[last.Key] = last.Revision
	}
	r.changes = &watch{ctx: ctx, watchOptions: watchOptions{resume: last.Revision + 1, uncounted: true}}
	if r.changes.start(s.bucket) != nil {
		return // the bucket is deleted
	}
	s.republisher.Store(r)
	go r.run()
}

// A republisher sends the changes of a bucket to other subjects.
type republisher struct {
	jetstream.RePublish
	stream  *stream
	mu      sync.Mutex // held to poll or end changes
	changes *watch
	newest  map[string]uint64 // of each key; a subscriber learns from it whether it has missed one
	most    int               // how many keys newest may have before those that are gone are removed
}

// run sends the changes until the watch or the bucket ends. After an error of the disk it tries again.
func (r *republisher) run() {
	var e kv.Event
	for {
		r.mu.Lock()
		ok, err := r.changes.poll(&e)
		ended := err != nil && r.changes.check() != nil
		r.mu.Unlock()
		switch {
		case ended:
			return
		case err != nil:
			select {
			case <-r.changes.engine.Done():
			case <-time.After(time.Second):
			}
		case !ok:
			r.changes.wait()
		case !e.CaughtUp:
			r.send(&e.Entry)
			r.newest[e.Key] = e.Revision
		}
	}
}

// send sends an entry to the subject that stands for its own, with the headers of a server.
func (r *republisher) send(e *kv.Entry) {
	subject, err := mapSubject(r.Source, r.Destination, subjectOf(e.Bucket, e.Key))
	if subject == "" || err != nil {
		return
	}
	m := broker.Message{Subject: subject, Body: bodyOf(e)}
	m.Header = fmt.Appendf(directHeader(r.stream.bucket, e), "Nats-Last-Sequence: %d\r\n", r.newest[e.Key])
	if r.HeadersOnly {
		m.Header, m.Body = fmt.Appendf(m.Header, "Nats-Msg-Size: %d\r\n", len(m.Body)), nil
	}
	m.Header = append(m.Header, "\r\n"...)
	r.stream.database.send(nil, subject, &m)
	if len(r.newest) > max(r.most, 1000) {
		maps.DeleteFunc(r.newest, func(key string, _ uint64) bool {
			newest, err := newestOf(context.Background(), r.stream.bucket, key)
			return err == nil && newest.Revision == 0
		})
		r.most = 2 * len(r.newest)
	}
}

// republishOf returns the setting of a bucket, or nil.
func republishOf(cfg *kv.Config) *jetstream.RePublish {
	return stored[*jetstream.RePublish](cfg, republishKey)
}

// withSource returns a setting with the default source.
func withSource(set *jetstream.RePublish) *jetstream.RePublish {
	return &jetstream.RePublish{Source: cmp.Or(set.Source, ">"), Destination: set.Destination, HeadersOnly: set.HeadersOnly}
}

// placeholder is a token of a destination that stands for a wildcard of the source.
var placeholder = regexp.MustCompile(`^(?:\$(\d+)|\{\{ *[wW]ildcard *\( *(\d+) *\) *\}\})$`)

// checkRepublish returns the error of a server for a setting of a bucket.
func checkRepublish(bucket string, set *jetstream.RePublish) error {
	if set.Destination == "" { // nothing is sent
		return nil
	}
	if pattern, _ := patternOf(bucket, set.Destination); pattern != "" {
		return invalidStream("stream configuration for republish destination forms a cycle")
	}
	if strings.HasPrefix(set.Destination, subjectPrefix) {
		return unsupported(fmt.Sprintf("RePublish to %q", set.Destination), "buckets do not copy from each other")
	}
	example := strings.NewReplacer("*", "any", ">", "any").Replace(set.Source)
	mapped, err := mapSubject(set.Source, set.Destination, example)
	if err != nil || !broker.IsPattern(set.Source) || !broker.IsLiteral(mapped) {
		return invalidStream("stream configuration for republish with transform from '%s' to '%s' not valid", set.Source, set.Destination)
	}
	return nil
}

// mapSubject returns what a destination makes of a subject, or "" if that does not match the source:
//
//	$KV.B.*  orders.$1     $KV.B.7 -> orders.7
//	$KV.B.>  changes.>     $KV.B.a.b -> changes.a.b
func mapSubject(source, destination, subject string) (string, error) {
	if destination == "" || !broker.Match(source, subject) {
		return "", nil
	}
	var mapped, wildcards, rest []string
	tokens := strings.Split(subject, ".")
	for i, token := range strings.Split(source, ".") {
		switch token {
		case "*":
			wildcards = append(wildcards, tokens[i])
		case ">":
			rest = tokens[i:]
		}
	}
	for token := range strings.SplitSeq(destination, ".") {
		p := placeholder.FindStringSubmatch(token)
		switch {
		case p != nil:
			n, err := strconv.Atoi(p[1] + p[2])
			if err != nil || n < 1 || n > len(wildcards) {
				return "", errInvalidPattern
			}
			mapped = append(mapped, wildcards[n-1])
		case token == ">" && rest != nil:
			mapped, rest = append(mapped, rest...), nil
		case strings.HasPrefix(token, "{{"):
			return "", errInvalidPattern
		default:
			mapped = append(mapped, token)
		}
	}
	if rest != nil {
		return "", errInvalidPattern
	}
	return strings.Join(mapped, "."), nil
}
