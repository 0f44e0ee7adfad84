package onserver

import (
	"context"
	"math"
)

// A Coverage says whether a listing of a mirror would find all its keys.
//
// A listing reads only the subjects that begin with Stream.Prefix, such as "$KV.shop.". But a mirror
// can also store keys under other subjects, for example if its origin is a mirror that renames only
// some of them. The listing would omit those keys without an error.
type Coverage int

// The results of [Stream.Covers].
const (
	Complete Coverage = iota // all matching subjects begin with the prefix
	Partial                  // some do not
	Doubtful                 // unknown, because the stream keeps changing
)

// Covers reports whether the subjects that match a pattern in any bucket all begin with s.Prefix.
// With ">", all subjects of the stream must do so. It only compares counts, because a list of subjects
// can exceed max_payload, for which the servers drop a leaf connection.
//
// A server does not take two counts at the same instant. So a difference proves nothing unless the
// stream has not changed.
func (s *Stream) Covers(ctx context.Context, pattern string) (Coverage, error) {
	const maxAttempts = 4
	var previous *info
	for range maxAttempts {
		own, all, err := s.countBoth(ctx, pattern)
		switch {
		case err != nil:
			return Doubtful, err
		case own.Total == all:
			return Complete, nil
		case previous != nil && own.isUnwrittenSince(previous) && !own.hasLostSince(previous):
			return Partial, nil
		case previous == nil && pattern != ">":
			whole, err := s.Covers(ctx, ">") // its counts are in one response, and rarely race
			if whole == Complete || err != nil {
				return whole, err
			}
		}
		previous = own
	}
	return Doubtful, nil
}

// countBoth returns the two counts that Covers compares. The time of the server grows with the
// matching subjects, so a narrow pattern counts only those.
func (s *Stream) countBoth(ctx context.Context, pattern string) (own *info, all uint64, err error) {
	own, err = s.countSubjects(ctx, s.Prefix+pattern)
	switch {
	case err != nil:
		return nil, 0, err
	case pattern == ">":
		return own, max(own.State.Keys, own.Total), nil // Total is the later count
	case s.Prefix == AnyBucket:
		return own, own.Total, nil
	}
	wide, err := s.countSubjects(ctx, AnyBucket+pattern)
	return own, wide.Total, err
}

// countSubjects returns an info whose Total is the number of subjects that match a filter.
func (s *Stream) countSubjects(ctx context.Context, filter string) (*info, error) {
	i := new(info)
	request := map[string]any{"subjects_filter": filter, "offset": math.MaxInt32} // past the last subject
	return i, s.call(ctx, "STREAM.INFO."+s.Name, request, i)
}
