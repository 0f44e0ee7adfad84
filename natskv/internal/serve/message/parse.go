package message

import (
	"context"
	"encoding/base64"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/revkv/kv"
	"github.com/revkv/kv/internal/engine/rule"
	"github.com/revkv/kv/internal/outer/onserver"
	"github.com/revkv/kv/natskv/internal/jserr"
	"github.com/revkv/kv/natskv/internal/serve/broker"
	"github.com/revkv/kv/natskv/internal/streamcfg"
)

// Headers of a message that a bucket understands.
const (
	operationHeader      = onserver.OperationHeader
	rollupHeader         = jetstream.MsgRollup
	TTLHeader            = jetstream.MsgTTLHeader
	lastHeader           = jetstream.ExpectedLastSeqHeader
	LastIDHeader         = jetstream.ExpectedLastMsgIDHeader
	lastRevisionHeader   = jetstream.ExpectedLastSubjSeqHeader
	lastRevisionOfHeader = jetstream.ExpectedLastSubjSeqSubjHeader
	streamHeader         = jetstream.ExpectedStreamHeader
	IDHeader             = jetstream.MsgIDHeader
	ReasonHeader         = jetstream.MarkerReasonHeader
	bodyHeader           = "Revkv-Body" // stores the body of a marker, in base64
)

// unavailable maps the headers of stream features that no bucket has to their errors.
var unavailable = map[string]error{
	"Nats-Incr":               jserr.New(400, jserr.CodeCountersDisabled, "message counters is disabled"),
	"Nats-Schedule":           errNoSchedules,
	"Nats-Schedule-Time-Zone": errNoSchedules,
	"Nats-Schedule-Next":      errNoSchedules,
	"Nats-Scheduler":          errNoSchedules,
	bodyHeader:                jserr.BadRequest("header %q is reserved", bodyHeader),
	"Nats-Stream-Source":      jserr.New(400, jserr.CodeSourceHeader, "message stream source header is not allowed"),
}

var errNoSchedules = jserr.New(400, jetstream.JSErrCodeMessageSchedulesDisabled, "message schedules is disabled")

// A Message is a write that a client has published to a bucket, with the meaning of its headers.
type Message struct {
	Write
	Rollup       string // older messages to remove: "sub" for those of the subject, "all", or ""
	neverExpires bool
	err          error // why the headers are invalid

	// Conditions on more than the key of the message.
	expectedStream  string
	expectedSubject string  // Write.Revision applies to this filter instead of the key
	expectedLast    *uint64 // the newest revision of the bucket
	LastID          string  // the expected ID of the bucket's newest message
}

// Parse interprets the headers of a message, and takes ownership of the map. Headers that have no
// meaning for a bucket are stored with the entry, and so is the message ID. A header with an empty
// value has no meaning, whatever its name.
func (m *Message) Parse(headers broker.Headers) {
	m.Operation = kv.Put
	if len(headers) == 0 {
		return
	}
	m.parseOperation(headers)
	m.parseConditions(headers)
	m.parseExpiry(headers)
	onserver.Header(headers).UnpackCopied()

	take(headers, "Nats-Request-Info") // describes the connection, not the message
	if take(headers, broker.TraceHeader) != "" {
		headers[broker.TraceHeader] = []string{broker.TraceDisabled}
	}
	if m.err == nil {
		m.err = checkRemaining(headers)
	}
	if m.Operation != kv.Put && len(m.Value) > 0 {
		headers[bodyHeader] = []string{base64.StdEncoding.EncodeToString(m.Value)}
	}
	if len(headers) > 0 {
		m.Headers = headers
	}
}

// take returns the value of a header, and removes the header unless the value is empty.
func take(headers broker.Headers, name string) string {
	value := headers.Get(name)
	if value != "" {
		delete(headers, name)
	}
	return value
}

func (m *Message) parseOperation(headers broker.Headers) {
	m.Operation = kv.Operation(onserver.Header(headers).TakeOperation())
	m.Rollup = strings.ToLower(headers.Get(rollupHeader))
	if m.Operation == kv.Purge {
		take(headers, rollupHeader) // implied by the operation
	}
}

func (m *Message) parseConditions(headers broker.Headers) {
	m.expectedStream = take(headers, streamHeader)
	m.expectedSubject = take(headers, lastRevisionOfHeader)
	m.LastID = take(headers, LastIDHeader)
	if value := take(headers, lastHeader); value != "" {
		m.expectedLast = new(parseRevision(value))
	}
	if value := take(headers, lastRevisionHeader); value != "" {
		m.Conditional = m.expectedSubject == ""
		m.Revision = parseRevision(value)
	} else if m.expectedSubject != "" {
		m.err = jserr.New(400, jserr.CodeMissingSubjectSequence, "missing sequence for expected last sequence per subject")
	}
}

func (m *Message) parseExpiry(headers broker.Headers) {
	if m.Conditional && m.Operation == kv.Put && headers.Get(onserver.DeadlineHeader) == onserver.KeepDeadline {
		delete(headers, onserver.DeadlineHeader)
		m.KeepsTTL = true
	}
	value := take(headers, TTLHeader)
	ttl := onserver.ParseTTL(value)
	switch {
	case strings.EqualFold(value, "never"):
		m.neverExpires = true
	case ttl > 0:
		m.TTL = ttl
	case value != "":
		m.err = jserr.ErrTTLInvalid
	}
}

// checkRemaining rejects headers whose meaning a bucket would ignore. If there are several, it
// reports the first in alphabetical order.
func checkRemaining(headers broker.Headers) error {
	var rejected []string
	for name := range headers {
		// Known conditions have been removed, so any other belongs to a newer server.
		hasMeaning := unavailable[name] != nil || strings.HasPrefix(name, "Nats-Expected-")
		if name == "" || hasMeaning && headers.Get(name) != "" {
			rejected = append(rejected, name)
		}
	}
	if len(rejected) == 0 {
		return nil
	}
	name := slices.Min(rejected)
	if err := unavailable[name]; err != nil {
		return err
	}
	return jserr.BadRequest("header %q is not supported", name)
}

// BodyOf returns the message body of an entry. Unlike the value of a marker, it can be non-empty.
func BodyOf(e *kv.Entry) []byte {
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

// Check rejects a message whose headers the bucket does not accept. [WriteAll] checks the rollup.
func (m *Message) Check(ctx context.Context, b *kv.Bucket, cfg *kv.Config) error {
	switch {
	case m.err != nil:
		return m.err
	case m.HeaderBytes > math.MaxUint16:
		return jserr.New(400, jserr.CodeHeaderTooLarge, "header size exceeds maximum allowed of 64k")
	case m.expectedStream != "" && m.expectedStream != streamcfg.StreamPrefix+b.Name():
		return jserr.New(400, jserr.CodeWrongStream, "expected stream does not match")
	case m.neverExpires && !streamcfg.HasTTLs(cfg):
		return jserr.ErrTTLDisabled
	case m.neverExpires && cfg.TTL > 0: // the bucket's TTL applies to every entry
		return jserr.BadRequest("bad request: %s is %q", TTLHeader, "never")
	case m.Operation == kv.Purge && m.Rollup == "" && rule.KeepsHistory(int(cfg.History)):
		return jserr.New(500, jserr.CodeRollup, "a purge without "+rollupHeader+" is not supported: it would keep older entries")
	}
	return m.Write.check(ctx, b, cfg)
}

// Get returns the value of a header that is stored with the entry, or "".
func (m *Message) Get(name string) string { return broker.Headers(m.Headers).Get(name) }
