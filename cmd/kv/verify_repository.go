package main

import (
	"errors"
	"fmt"
	"time"

	"github.com/revkv/kv/cmd/kv/internal/ui"
	repo "github.com/revkv/kv/internal/repository"
	"github.com/revkv/kv/store"
)

func (a *app) verifyRepository(name string) error {
	report, err := repo.Verify(a.ctx, name, a.ui.FileProgress("verify").Set)
	if err != nil {
		return explainAccess(name, err)
	}
	verdict := verdictOf(name, report)
	if a.json {
		return errors.Join(verdict, a.ui.JSON(repositoryDocument(report, verdict)))
	}
	a.showRepository(name, report)
	return verdict
}

// verdictOf returns an error unless every point is intact, and the newest one is complete.
func verdictOf(name string, r *repo.Report) error {
	switch {
	case len(r.Damage) > 0:
		return fmt.Errorf("%s is corrupt, and only the listed points can be restored", name)
	case r.Doubt != nil:
		return hint(r.Doubt, "Two repositories were merged, or the clock was wrong.\n"+
			"A restore needs --at, until you move the chains of the unwanted points away.")
	case r.Newest.IsZero():
		return &repo.NoPointError{Dir: name}
	}
	return repo.PartialError(r.Stale)
}

func (a *app) showRepository(name string, r *repo.Report) {
	table := a.ui.NewTable("Intact points in "+name, "From", "To", "Points", "Longest gap")
	for _, span := range r.Spans {
		table.Add(ui.ExactTime(span.From), ui.ExactTime(span.To), span.Points, span.Gap.Round(time.Second).String())
	}
	table.Show()
	if !r.Newest.IsZero() {
		a.ui.Printf("Newest point: %s, %v ago\n", ui.ExactTime(r.Newest), time.Since(r.Newest).Round(time.Second))
		a.ui.Printf("Size: %s\n", sizeText(r.Bytes))
	}
	for _, err := range r.Damage {
		a.ui.Printf("Damage: %v\n", err)
	}
	for _, gap := range r.Missing {
		a.ui.Printf("Missing: %s\n", gapText(gap))
	}
	if len(r.Damage) == 0 && r.Doubt == nil {
		a.ui.Printf("No damage\n")
	}
	a.copy.noteRival(name, r.Newest, r.Rival)
	for _, span := range r.Spans {
		if len(span.Held) > 0 {
			a.ui.Remarkf("Note: the points up to %s never expire, because later ones do not continue them. "+
				"When they are not needed, delete %s", ui.ExactTime(span.To), quoted(span.Held...))
		}
	}
}

func gapText(gap repo.Gap) string {
	points := count(int(gap.Last-gap.First+1), "point")
	return fmt.Sprintf("%s between %s and %s", points, ui.ExactTime(gap.After), ui.ExactTime(gap.Before))
}

// repositoryDocument returns the --json form of a report.
func repositoryDocument(r *repo.Report, verdict error) object {
	points := 0
	for _, span := range r.Spans {
		points += span.Points
	}
	document := object{
		"ok": verdict == nil, "points": points, "bytes": r.Bytes, "newest": nil, "age_seconds": nil,
		"spans": converted(r.Spans, func(s repo.Span) object {
			return object{
				"from": s.From.UTC(), "to": s.To.UTC(), "points": s.Points,
				"longest_gap_seconds": s.Gap.Seconds(), "held": append([]string{}, s.Held...),
			}
		}),
		"damage": converted(r.Damage, func(err error) object {
			damage := object{"error": err.Error()}
			if e, ok := errors.AsType[*store.CorruptError](err); ok {
				damage["file"], damage["offset"] = e.File, e.Offset
			}
			return damage
		}),
		"missing": converted(r.Missing, func(g repo.Gap) object {
			return object{"after": g.After.UTC(), "before": g.Before.UTC(), "points": g.Last - g.First + 1}
		}),
		"mixed": !r.Rival.IsZero() && !r.Rival.After(r.Newest),
		"stale": converted(r.Stale, func(s repo.Stale) object {
			stale := object{"bucket": s.Bucket, "error": s.Reason, "time": nil}
			if !s.Time.IsZero() {
				stale["time"] = s.Time.UTC()
			}
			return stale
		}),
	}
	if !r.Newest.IsZero() {
		document["newest"] = r.Newest.UTC()
		document["age_seconds"] = time.Since(r.Newest).Seconds()
	}
	return document
}
