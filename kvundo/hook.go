package kvundo

import (
	"context"
	"slices"

	"github.com/revkv/kv"
	"github.com/revkv/kv/internal/seam"
	"github.com/revkv/kv/kvundo/internal/jsonmerge"
)

// This file implements [seam.Undoer], which documents it. A reader of the API can skip it.

func init() { seam.Undo = undoer{} }

type undoer struct{}

func (undoer) NewPlan(ctx context.Context, bucket, options any, more seam.UndoOptions) (plan any, findings seam.UndoFindings, _ error) {
	s, err := newSelection(options.(Options), more)
	if err != nil {
		return nil, findings, err
	}
	plan, err = s.plan(ctx, bucket.(*kv.Bucket), &findings)
	return plan, findings, err
}

// report fills in the findings of a survey, unless they are nil.
func (v *survey) report(ctx context.Context, findings *seam.UndoFindings) (err error) {
	if findings == nil {
		return nil
	}
	findings.Writers = v.authors.tally()
	findings.Earlier, findings.Later, err = v.overhangs(ctx)
	return err
}

func (undoer) Narrow(ctx context.Context, bucket, options any, more seam.UndoOptions, keys []string) (_ any, findings seam.UndoFindings, _ error) {
	s, err := newSelection(options.(Options), more)
	if err != nil {
		return nil, findings, err
	}
	verdicts, err := s.narrow(ctx, bucket.(*kv.Bucket), keys, &findings)
	return verdicts, findings, err
}

func (s *selection) narrow(ctx context.Context, b *kv.Bucket, keys []string, findings *seam.UndoFindings) (verdicts []Verdict, _ error) {
	isLater := make(map[string]bool, len(keys))
	for _, key := range keys {
		isLater[key] = true
	}
	f := runsOf(func(key string) bool { return isLater[key] })
	f.authors = authorship{}
	v, err := s.survey(ctx, b, f)
	if err != nil {
		return nil, err
	}
	if err := v.clearUnsure(ctx, isUntouched); err != nil {
		return nil, err
	}
	isUnsure := func(key string) bool {
		t := v.trails[key]
		return t != nil && !t.isTouched() && t.isUnsure
	}
	if slices.ContainsFunc(keys, isUnsure) {
		_ = v.addSaved(ctx) // without the repository, those keys remain unsure
	}
	for _, key := range keys {
		switch t := v.trails[key]; {
		case t == nil || t.isTouched():
			verdicts = append(verdicts, Verdict{Key: key, LeftAlone: WrittenLater})
		case t.isUnsure:
			verdicts = append(verdicts, Verdict{Key: key, LeftAlone: UnknownWrites})
		}
	}
	return verdicts, v.report(ctx, findings)
}

func (undoer) ApplyTo(ctx context.Context, plan, t any) (verdicts any, inBatches bool, _ error) {
	return plan.(*Plan).applyTo(ctx, t.(target))
}

func (undoer) CheckField(field string) error {
	_, err := jsonmerge.ParsePath(field)
	return err
}

func (undoer) ChangedFields(a, b []byte) []string {
	return slices.DeleteFunc(jsonmerge.Carried(a, b, a), func(field string) bool { return field == jsonmerge.Whole })
}
