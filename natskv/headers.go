package natskv

import (
	"cmp"
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/revkv/kv"
	"github.com/revkv/kv/natskv/internal/broker"
)

// Headers of a message that a bucket understands.
const (
	operationHeader      = "KV-Operation"
	rollupHeader         = jetstream.MsgRollup
	ttlHeader            = jetstream.MsgTTLHeader
	lastHeader           = jetstream.ExpectedLastSeqHeader
	lastIDHeader         = jetstream.ExpectedLastMsgIDHeader
	lastRevisionHeader   = jetstream.ExpectedLastSubjSeqHeader
	lastRevisionOfHeader = jetstream.ExpectedLastSubjSeqSubjHeader
	streamHeader         = jetstream.ExpectedStreamHeader
	idHeader             = jetstream.MsgIDHeader
	reasonHeader         = jetstream.MarkerReasonHeader
	bodyHeader           = "Revkv-Body" // the body of a marker in base64: clients get the body in its place
)

// unavailable has the headers for features that a server must have enabled for a stream. No bucket has them.
var unavailable = map[string]error{
	"Nats-Incr":               apiError(400, 10168, "message counters is disabled"),
	"Nats-Schedule":           errNoSchedules,
	"Nats-Schedule-Time-Zone": errNoSchedules,
	"Nats-Schedule-Next":      errNoSchedules,
	"Nats-Scheduler":          errNoSchedules,
	bodyHeader:                badRequest("header %q is reserved", bodyHeader),
	"Nats-Stream-Source":      apiError(400, 10227, "message stream source header is not allowed"),
}

var errNoSchedules = apiError(400, 10188, "message schedules is disabled")

// markers has the values of operationHeader and reasonHeader that make a message a marker.
var markers = map[string]kv.Operation{"DEL": kv.Delete, "Remove": kv.Delete, "PURGE": kv.Purge, "Purge": kv.Purge, "MaxAge": kv.Purge}

// A message is what a client has published to a bucket: a write, and what its headers say besides.
type message struct {
	write
	err    error  // why a bucket does not accept the headers
	stream string // that the client expects
	rollup string // which older messages the client wants removed: "sub" for those of the subject, or "all"
	never  bool   // expires

	// These conditions concern more than the key.
	of     string  // the subjects whose newest revision is that of the write, in place of its key; with wildcards
	last   *uint64 // the newest revision of the bucket
	lastID string  // the ID of the newest message
}

// parse reads the headers of a message. Those without a meaning for a bucket belong to
// the entry, and so does the ID, as on a server. An empty one has no meaning, whatever its name. It takes over the map.
func (m *message) parse(all broker.Headers) {
	if m.operation = kv.Put; len(all) == 0 {
		return
	}
	take := func(name string) (value string) {
		if value = all.Get(name); value != "" {
			delete(all, name)
		}
		return value
	}
	for _, name := range [...]string{reasonHeader, operationHeader} {
		if operation, ok := markers[all.Get(name)]; ok {
			m.operation = operation
			take(name)
		}
	}
	m.stream, m.of, m.lastID = take(streamHeader), take(lastRevisionOfHeader), take(lastIDHeader)
	if value := take(lastHeader); value != "" {
		m.last = new(parseRevision(value))
	}
	if value := take(lastRevisionHeader); value != "" {
		m.conditional, m.revision = m.of == "", parseRevision(value)
	} else if m.of != "" {
		m.err = apiError(400, 10193, "missing sequence for expected last sequence per subject")
	}
	if value := take(ttlHeader); strings.EqualFold(value, "never") {
		m.never = true
	} else if m.ttl = parseTTL(value); m.ttl <= 0 && value != "" {
		m.ttl, m.err = 0, errTTLInvalid
	}
	if m.rollup = strings.ToLower(all.Get(rollupHeader)); m.operation == kv.Purge {
		take(rollupHeader) // each purge has it
	}
	take("Nats-Request-Info") // of the connection
	if take(broker.TraceHeader) != "" {
		all[broker.TraceHeader] = []string{broker.TraceDisabled}
	}
	for name := range all {
		if name == "" || all.Get(name) != "" && strings.HasPrefix(name, "Nats-Expected-") { // a condition of a later server
			m.err = cmp.Or(m.err, badRequest("header %q is not supported", name))
		} else if all.Get(name) != "" {
			m.err = cmp.Or(m.err, unavailable[name])
		}
	}
	if m.operation != kv.Put && len(m.value) > 0 {
		all[bodyHeader] = []string{base64.StdEncoding.EncodeToString(m.value)}
	}
	if len(all) > 0 {
		m.headers = all
	}
}

// bodyOf returns the body of the message that an entry is.
func bodyOf(e *kv.Entry) []byte {
	if body := e.Headers[bodyHeader]; e.Operation != kv.Put && len(body) == 1 {
		if value, err := base64.StdEncoding.DecodeString(body[0]); err == nil {
			return value
		}
	}
	return e.Value
}

// parseRevision reads an expected revision. An invalid one never matches.
func parseRevision(value string) uint64 {
	revision, err := strconv.ParseUint(value, 10, 63)
	if err != nil {
		return math.MaxUint64
	}
	return revision
}

// parseTTL reads a TTL, which is a duration or a number of seconds. It returns 0 for anything else.
func parseTTL(value string) time.Duration {
	if seconds, err := strconv.ParseInt(value, 10, 32); err == nil {
		return time.Duration(seconds) * time.Second
	}
	ttl, _ := time.ParseDuration(value)
	return ttl
}

// check returns the error for a message that a bucket does not accept because of its headers.
func (m *message) check(ctx context.Context, b *kv.Bucket, cfg *kv.Config) error {
	switch {
	case m.err != nil:
		return m.err
	case m.header > math.MaxUint16:
		return apiError(400, 10097, "header size exceeds maximum allowed of 64k")
	case m.stream != "" && m.stream != streamPrefix+b.Name():
		return apiError(400, 10060, "expected stream does not match")
	case m.never && !hasTTLs(cfg):
		return errTTLDisabled
	case m.never && cfg.TTL > 0:
		return badRequest("bad request: %s is %q", ttlHeader, "never") // the bucket's TTL applies to every entry
	case m.rollup != "" && settingsOf(cfg).NoRollup:
		return apiError(500, codeRollup, "rollup not permitted")
	case m.rollup != "" && m.rollup != jetstream.MsgRollupSubject && m.rollup != jetstream.MsgRollupAll:
		return apiError(500, codeRollup, fmt.Sprintf("rollup value invalid: %q", m.rollup))
	case m.operation == kv.Purge && m.rollup == "" && cfg.History > 1:
		return apiError(500, codeRollup, "a purge without "+rollupHeader+" is not supported: it would keep older entries")
	}
	return m.write.check(ctx, b, cfg)
}

func (m *message) isConditional() bool { return m.of != "" || m.last != nil || m.lastID != "" }

var errWrongLast = apiError(400, 10164, "wrong last sequence")

// evaluate returns an error if a condition does not hold that concerns more than the key of a message. Those of a batch are
// for the state before it, so they cannot concern its earlier messages.
func (m *message) evaluate(ctx context.Context, tx *kv.Tx, b *kv.Bucket, earlier []*message) error {
	if !m.isConditional() {
		return nil
	}
	newest := tx.Revision() // from now on each write conflicts with tx, so what is read from b holds at the commit
	if m.of != "" {
		if slices.ContainsFunc(earlier, func(other *message) bool { return subjectOf(b.Name(), other.key) == m.of }) {
			return errWrongLast
		}
		if e, err := lastEntry(ctx, b, m.of, kv.MetaOnly()); err != nil && !errors.Is(err, errNoMessage) {
			return err
		} else if e.Revision != m.revision {
			return &kv.RevisionError{Newest: e.Revision, Err: kv.ErrRevisionMismatch}
		}
	}
	if before := newest + uint64(len(earlier)); m.last != nil && *m.last != before {
		return &kv.RevisionError{Newest: before, Err: kv.ErrRevisionMismatch}
	} else if m.last != nil && len(earlier) > 0 {
		return errWrongLast
	}
	if m.lastID == "" {
		return nil
	}
	e, err := entryAt(ctx, b, ">", newest, kv.MetaOnly())
	if id := broker.Headers(e.Headers).Get(idHeader); id != m.lastID && (err == nil || errors.Is(err, errNoMessage)) {
		return apiError(400, 10070, "wrong last msg ID: "+id)
	}
	return err
}
