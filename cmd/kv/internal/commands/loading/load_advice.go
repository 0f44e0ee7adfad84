package loading

import (
	"errors"
	"io"
	"slices"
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
type adviser struct {
	loader  *loader
	found   [][]string
	partial bool // a trial read only part of the file
}

// advice returns command lines that avoid an error of check, as the continuation of a message.
func (l *loader) advice(err error) string {
	v := adviser{loader: l}
	v.search(err, nil)
	if len(v.found) == 0 {
		return ""
	}
	text := " This works:"
	if v.partial {
		text = " This may work:"
	}
	line := cli.Redacted(l.env.Line)
	end := slices.Index(line, "--")
	if end < 0 {
		end = len(line)
	}
	for _, flags := range v.found {
		text += "\n  kv " + ui.Quoted(slices.Concat(line[:end], flags, line[end:])...)
	}
	return text
}

// search tries the suggestions of an error that occurred with the flags in applied.
func (v *adviser) search(err error, applied []string) {
	e, ok := errors.AsType[*load.LineError](err)
	if !ok {
		return
	}
	var uniqueColumns []string // they are keys on their own, so combining them adds nothing
	for _, suggestion := range e.Try {
		isKey := suggestion[0] == "--key"
		switch {
		case len(v.found) >= maxRecommendations:
			return
		case slices.Contains(applied, suggestion[0]):
			continue
		case isKey && len(v.found) == maxRecommendations-1: // the last place is for --number-rows
			continue
		case isKey && containsAny(uniqueColumns, strings.Split(suggestion[1], ",")):
			continue
		}
		before := len(v.found)
		flags := slices.Concat(applied, suggestion)
		if err := v.try(flags); err != nil {
			v.search(err, flags)
		} else {
			v.found = append(v.found, flags)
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
