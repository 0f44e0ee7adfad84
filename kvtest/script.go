package kvtest

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"sync"
)

// A Script states a rule, with operations and expected answers that demonstrate it:
//
//	# stale: Update rejects a revision that is not the newest, and changes nothing.
//	create-bucket history=3 -> ok
//	put color red -> 1
//	put color blue -> 2
//	update color green 1 -> error: key revision mismatch
//	history color
//		1 color=red
//		2 color=blue
//
// An answer with several lines is indented. "(not in NATS)" after the name marks behavior that NATS
// servers do not support, or in which they differ.
//
// The prefix 8x makes eight goroutines run an operation concurrently. Their answers are sorted:
//
//	8x create leader me -> 1 | 7x error: key exists
type Script struct {
	Name      string
	Promise   string
	NotInNATS bool
	Steps     []Step
}

// A Step is an operation with its answer.
type Step struct {
	Times  int // how many goroutines run it concurrently; 0 if the caller runs it
	Op     Op
	Answer string
}

const notInNATS = " (not in NATS)"

// ParseScripts parses scripts. It ignores blank lines.
func ParseScripts(text string) (scripts []Script, err error) {
	for i, line := range strings.Split(text, "\n") {
		if strings.TrimSpace(line) == "" {
			continue
		}
		scripts, err = appendLine(scripts, line)
		if err != nil {
			return nil, fmt.Errorf("line %d: %w", i+1, err)
		}
	}
	return scripts, nil
}

// appendLine parses a line, which begins a new script or continues the last script.
func appendLine(scripts []Script, line string) ([]Script, error) {
	if strings.HasPrefix(line, "#") {
		script, err := parseTitle(line)
		if err != nil {
			return nil, err
		}
		return append(scripts, script), nil
	}
	if len(scripts) == 0 {
		return nil, errors.New("the first line is no title")
	}
	script := &scripts[len(scripts)-1]
	if answer, ok := strings.CutPrefix(line, "\t"); ok {
		return scripts, script.continueAnswer(answer)
	}
	step, err := parseStep(line)
	if err != nil {
		return nil, err
	}
	script.Steps = append(script.Steps, step)
	return scripts, nil
}

func parseTitle(line string) (s Script, err error) {
	name, promise, ok := strings.Cut(strings.TrimLeft(line, "# "), ": ")
	if !ok {
		return s, errors.New("a title is # name: promise")
	}
	s.Promise = promise
	s.Name, s.NotInNATS = strings.CutSuffix(name, notInNATS)
	return s, nil
}

func parseStep(line string) (s Step, err error) {
	line, s.Answer = cutAnswer(line)
	if times, rest, ok := strings.Cut(line, "x "); ok {
		if n, err := strconv.Atoi(times); err == nil {
			s.Times = n
			line = rest
		}
	}
	s.Op, err = ParseOp(line)
	return s, err
}

// cutAnswer cuts a line at the first arrow that is not quoted.
func cutAnswer(line string) (op, answer string) {
	const arrow = " -> "
	for i := 0; i < len(line); i++ {
		if strings.HasPrefix(line[i:], arrow) {
			return line[:i], line[i+len(arrow):]
		}
		if line[i] != '"' {
			continue
		}
		if quoted, err := strconv.QuotedPrefix(line[i:]); err == nil {
			i += len(quoted) - 1
		}
	}
	return line, ""
}

// continueAnswer appends a line to the answer of the last step.
func (s *Script) continueAnswer(line string) error {
	if len(s.Steps) == 0 {
		return errors.New("an answer without an operation")
	}
	step := &s.Steps[len(s.Steps)-1]
	if step.Answer != "" {
		step.Answer += "\n"
	}
	step.Answer += line
	return nil
}

// String returns the text of a script.
func (s Script) String() string {
	var text strings.Builder
	name := s.Name
	if s.NotInNATS {
		name += notInNATS
	}
	fmt.Fprintf(&text, "# %s: %s\n", name, s.Promise)
	for _, step := range s.Steps {
		fmt.Fprintln(&text, step)
	}
	return text.String()
}

// String returns the text of a step, without a newline at the end.
func (s Step) String() string {
	text := s.Op.String()
	if s.Times > 0 {
		text = fmt.Sprintf("%dx %s", s.Times, text)
	}
	if strings.Contains(s.Answer, "\n") {
		return text + "\n\t" + strings.ReplaceAll(s.Answer, "\n", "\n\t")
	}
	return text + " -> " + s.Answer
}

// Play executes the operation of a step and returns the answer.
func (s Step) Play(p Place) string {
	if s.Times == 0 {
		return p.Do(s.Op)
	}
	answers := make([]string, s.Times)
	var running sync.WaitGroup
	for i := range answers {
		running.Go(func() { answers[i] = p.Do(s.Op) })
	}
	running.Wait()
	return combineAnswers(answers)
}

// combineAnswers joins the answers of concurrent operations in a deterministic order.
func combineAnswers(answers []string) string {
	count := map[string]int{}
	for _, a := range answers {
		count[a]++
	}
	if count[Unsupported] > 0 {
		return Unsupported
	}
	slices.SortFunc(answers, compareAnswers)
	answers = slices.Compact(answers)
	for i, a := range answers {
		if n := count[a]; n > 1 {
			answers[i] = fmt.Sprintf("%dx %s", n, a)
		}
	}
	return strings.Join(answers, " | ")
}

// compareAnswers orders revisions first, then "ok", then errors.
func compareAnswers(a, b string) int {
	rank := func(answer string) uint64 {
		if revision := revisionOf(answer); revision > 0 {
			return revision
		}
		return math.MaxUint64
	}
	if order := cmp.Compare(rank(a), rank(b)); order != 0 {
		return order
	}
	return strings.Compare(b, a)
}

// Test runs the script on p, and returns an error that shows the first unexpected answer. If p does
// not support an operation, the error matches [errors.ErrUnsupported].
func (s Script) Test(p Place) error {
	var played strings.Builder
	for _, step := range s.Steps {
		got := Step{Times: step.Times, Op: step.Op, Answer: step.Play(p)}
		switch got.Answer {
		case step.Answer:
			fmt.Fprintln(&played, step)
		case Unsupported:
			return fmt.Errorf("%w: %v", errors.ErrUnsupported, step.Op)
		default:
			return fmt.Errorf("%s\n%vgot:\n%v\nwant:\n%v", s.Promise, &played, got, step)
		}
	}
	return nil
}

// Record runs the script on p, and replaces the expected answers with those of p. If p does not
// support an operation, the script is unchanged.
func (s *Script) Record(p Place) {
	steps := slices.Clone(s.Steps)
	for i := range steps {
		steps[i].Answer = steps[i].Play(p)
		if steps[i].Answer == Unsupported {
			return
		}
	}
	s.Steps = steps
}

// sleeps reports whether a script depends on time.
func (s Script) sleeps() bool {
	return slices.ContainsFunc(s.Steps, func(step Step) bool { return step.Op.Do == "sleep" })
}
