// Package scenario holds the flag parsing and output format that all scenarios share.
package scenario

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

// Line writes a measurement and its target, which is an upper bound. If target is 0, there is no
// target.
func (t *Table) Line(what string, got, target float64, unit string) {
	verdict := ""
	if target > 0 {
		verdict = fmt.Sprintf("target %4g", target)
		if got > target {
			verdict += "  missed"
		}
	}
	_, err := fmt.Fprintf(t.W, "%-62s %8.3g %-8s %s\n", what, got, unit, verdict)
	t.Err = errors.Join(t.Err, err)
}
