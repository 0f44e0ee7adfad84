package load

import (
	"regexp"
	"sync"
)

// A pattern is a regular expression that is compiled when it is first used. A load needs few of them,
// and other commands none. BenchmarkPatterns measures what that saves at each start.
type pattern func() *regexp.Regexp

// expressions lists the source of every pattern, so that a test can compile them.
var expressions []string

// newPattern initializes a package-level variable.
func newPattern(expression string) pattern {
	expressions = append(expressions, expression)
	return sync.OnceValue(func() *regexp.Regexp { return regexp.MustCompile(expression) })
}
