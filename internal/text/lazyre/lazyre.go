// Package lazyre compiles regular expressions at their first use, so that they do not delay the
// start of every process. It is worthwhile for Unicode classes and counted repetitions.
package lazyre

import (
	"regexp"
	"sync"
)

// New returns a function that returns the compiled form of expr, which must be a valid constant.
func New(expr string) func() *regexp.Regexp {
	return sync.OnceValue(func() *regexp.Regexp { return regexp.MustCompile(expr) })
}
