package kvhttp

import (
	"iter"
	"mime"
	"net/http"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// The media types of the entries of a bucket.
const (
	jsonType   = "application/json"
	eventsType = "text/event-stream"
)

// prefersEvents reports whether Accept selects the event stream instead of the JSON list. Because
// the stream never completes, a wildcard selects it only if the client explicitly rejects JSON.
func prefersEvents(r *http.Request) bool {
	events, list := preferenceFor(r, eventsType), preferenceFor(r, jsonType)
	if events.weight == 0 || events.weight < list.weight {
		return false
	}
	rejectsList := list.specificity != noMatch && list.weight == 0
	return events.specificity == exactMatch || rejectsList
}

// A preference is the most specific member of Accept that matches a media type (RFC 9110, section
// 12.5.1).
type preference struct {
	specificity int
	weight      float64
}

// Specificities of a media range.
const (
	noMatch    = iota
	anyType    // */*
	anySubtype // text/*
	exactMatch
)

func preferenceFor(r *http.Request, mediaType string) preference {
	mainType, _, _ := strings.Cut(mediaType, "/")
	ranges := []string{anyType: "*/*", anySubtype: mainType + "/*", exactMatch: mediaType}
	var best preference
	for member := range listMembers(r.Header, "Accept") {
		mediaRange, parameters, _ := mime.ParseMediaType(member) // empty if it is malformed
		specificity := slices.Index(ranges, mediaRange)
		if specificity <= best.specificity {
			continue
		}
		weight, err := strconv.ParseFloat(parameters["q"], 64)
		if err != nil {
			weight = 1
		}
		best = preference{specificity, max(weight, 0)}
	}
	return best
}

// listMember matches a member of a comma-separated list. Quoted strings can contain commas.
var listMember = regexp.MustCompile(`(?:"(?:[^"\\]|\\.)*"|[^,"])+`)

// listMembers yields the non-empty members of a list-valued field, from all of its lines.
func listMembers(header http.Header, name string) iter.Seq[string] {
	return func(yield func(string) bool) {
		for _, member := range listMember.FindAllString(strings.Join(header.Values(name), ","), -1) {
			member = strings.TrimSpace(member)
			if member != "" && !yield(member) {
				return
			}
		}
	}
}
