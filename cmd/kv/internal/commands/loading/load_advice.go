package loading

import (
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"

	"github.com/revkv/kv/cmd/kv/internal/cli"
	"github.com/revkv/kv/cmd/kv/internal/load"
	"github.com/revkv/kv/cmd/kv/internal/ui"
)

const (
	// maxRecommendations limits the command lines in one message.
	maxRecommendations = 4
	// maxTrialBytes limits the keys and values that one trial reads.
	maxTrialBytes = 16 << 20
	// maxTrialInput limits its input, which can be endless without a further key.
	maxTrialInput = load.MaxValue + 1<<20
)

// errTrialLimit stops a trial that has reached one of its limits.
var errTrialLimit = errors.New("the trial has read enough")

// An adviser searches for flags with which a rejected file loads. It tries the flags that the error
// suggests, and recursively those of any further error, so it recommends only what it has tried.
// It replaces no flag of the user.
type adviser struct {
	loader  *loader
	found   []offer
	partial bool // a trial read only part of the file
}

// An offer is a set of flags with which a file loads.
type offer struct {
	flags         []string
	first, last   int // of --lines among the flags, or 0
	isOneDocument bool
	mayLoseData   bool // it ends the table at a row that data may follow
}

// omission names the lines that an offer leaves out, or returns "".
func (o offer) omission() string {
	var parts []string
	if o.first > 1 {
		parts = append(parts, fmt.Sprint("before line ", o.first))
	}
	if o.last > 0 {
		parts = append(parts, fmt.Sprint("after line ", o.last))
	}
	return strings.Join(parts, " and ")
}

// with returns the offer with a suggestion of an error added.
func (o offer) with(suggestion []string, e *load.LineError) offer {
	o.flags = slices.Concat(o.flags, suggestion)
	o.isOneDocument = o.isOneDocument || suggestion[0] == "--document"
	if suggestion[0] != "--lines" {
		return o
	}
	first, last, _ := strings.Cut(suggestion[1], "-")
	o.first, _ = strconv.Atoi(first)
	o.last, _ = strconv.Atoi(last) // 0 if it is missing
	o.mayLoseData = o.last > 0 && !e.IsLastRow
	return o
}

// advice returns command lines that avoid an error of check, as the continuation of a message.
func (l *loader) advice(err error) string {
	v := adviser{loader: l}
	v.search(err, offer{})
	var works string
	var remarks []string
	for _, o := range v.found {
		if o.mayLoseData {
			remarks = append(remarks, fmt.Sprintf("\nIf that line is no data, remove it. To leave out all rows %s: %s", o.omission(), l.lineWith(o.flags)))
			continue
		}
		works += "\n  " + l.lineWith(o.flags)
		if o.isOneDocument {
			remarks = append(remarks, "\nWith --document, the other documents are left out.")
		}
		if omitted := o.omission(); omitted != "" {
			lines := o.flags[slices.Index(o.flags, "--lines")+1]
			remarks = append(remarks, fmt.Sprintf("\nWith --lines %s, the rows %s are left out.", lines, omitted))
			if l.deleteOthers {
				remarks = append(remarks, " If they have keys, --delete deletes those.")
			}
		}
	}
	switch {
	case works == "":
	case v.partial:
		works = " This may work:" + works
	default:
		works = " This works:" + works
	}
	return works + strings.Join(slices.Compact(remarks), "")
}

// lineWith returns the command line with additional flags.
func (l *loader) lineWith(flags []string) string {
	line := cli.Redacted(l.env.Line)
	end := slices.Index(line, "--")
	if end < 0 {
		end = len(line)
	}
	return "kv " + ui.Quoted(slices.Concat(line[:end], flags, line[end:])...)
}

// isGiven reports whether the user has set a long flag. An empty value stands for its absence.
func (l *loader) isGiven(flag string) bool {
	words := l.env.GivenFlags(strings.TrimPrefix(flag, "--"))
	return len(words) > 0 && words[len(words)-1] != ""
}

// search tries the suggestions of an error that occurred with the flags of an offer.
func (v *adviser) search(err error, applied offer) {
	e, ok := errors.AsType[*load.LineError](err)
	if !ok {
		return
	}
	var uniqueColumns []string // they are keys on their own, so combining them adds nothing
	for _, suggestion := range e.Try {
		isKey := suggestion[0] == "--key"
		next := applied.with(suggestion, e)
		switch {
		case len(v.found) >= maxRecommendations:
			return
		case slices.Contains(applied.flags, suggestion[0]), v.loader.isGiven(suggestion[0]):
			continue
		case v.loader.deleteOthers && (next.mayLoseData || next.isOneDocument): // it would delete the keys that it omits
			continue
		case isKey && len(v.found) == maxRecommendations-1: // the last place is for --number-rows
			continue
		case isKey && containsAny(uniqueColumns, strings.Split(suggestion[1], ",")):
			continue
		}
		before := len(v.found)
		if err := v.try(next.flags); err != nil {
			v.search(err, next)
		} else {
			v.found = append(v.found, next)
		}
		if isKey && len(v.found) > before {
			uniqueColumns = append(uniqueColumns, suggestion[1])
		}
	}
}

func containsAny(list, wanted []string) bool {
	return slices.ContainsFunc(wanted, func(s string) bool { return slices.Contains(list, s) })
}

// try checks the file with additional flags.
func (v *adviser) try(flags []string) error {
	l := v.loader
	saved := l.Options
	l.isTrial = true
	defer func() {
		l.Options = saved
		l.isTrial = false
	}()
	if err := l.parseFlags(flags); err != nil {
		return err
	}
	size := 0
	err := l.check(func(p load.Pair) error {
		size += len(p.Key) + len(p.Value)
		if size > maxTrialBytes {
			return errTrialLimit
		}
		if err := l.checkPair(p); err != nil {
			return err
		}
		if l.duplicates > 0 && slices.Contains(flags, "--key") {
			return errors.New("the column is not unique")
		}
		return nil
	})
	if errors.Is(err, errTrialLimit) {
		v.partial = true
		return nil
	}
	return err
}

// read returns the file from its start.
func (l *loader) read() io.Reader {
	if l.isTrial {
		return &trialReader{io.LimitedReader{R: l.input.Reader(), N: maxTrialInput}}
	}
	return l.input.Reader()
}

// A trialReader fails with errTrialLimit at its limit.
type trialReader struct{ input io.LimitedReader }

func (r *trialReader) Read(p []byte) (int, error) {
	if r.input.N == 0 {
		return 0, errTrialLimit
	}
	return r.input.Read(p)
}
