// Package aims prints measurements next to their targets.
package aims

import (
	"errors"
	"fmt"
	"io"
)

// Table writes one line per measurement to W, and collects write errors in Err.
type Table struct {
	W   io.Writer
	Err error
}

// Line writes a measurement and its target, which is an upper bound. If aim is 0, there is no
// target.
func (t *Table) Line(what string, got, aim float64, unit string) {
	verdict := ""
	if aim > 0 {
		verdict = fmt.Sprintf("target %4g", aim)
		if got > aim {
			verdict += "  missed"
		}
	}
	_, err := fmt.Fprintf(t.W, "%-62s %8.3g %-8s %s\n", what, got, unit, verdict)
	t.Err = errors.Join(t.Err, err)
}
