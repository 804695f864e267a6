package admin

import (
	"fmt"
	"strings"
)

// ThrottledWork describes one kind of expensive work, which a server limits to a share of its
// processors.
type ThrottledWork struct {
	Kind    string `json:"kind"` // subtree_read or handshake
	Waiting int    `json:"waiting"`
	// Delayed counts the work that had to wait since the start, and Refused the work that its client
	// had to retry.
	Delayed int64 `json:"delayed"`
	Refused int64 `json:"refused"`
	// Overloaded is true while work has been waiting for more than a second without interruption, or
	// a connection exceeds its limit of subtree reads.
	Overloaded bool `json:"overloaded"`
}

// overloadWarnings returns the entries of Status.Warnings for the overloaded kinds of work.
func overloadWarnings(all []ThrottledWork) (lines []string) {
	for _, w := range all {
		if w.Overloaded {
			kind := strings.ReplaceAll(w.Kind, "_", " ")
			lines = append(lines, fmt.Sprintf("this server is overloaded, and %d %ss are waiting: if this lasts, reduce the load or raise the CPU limit", w.Waiting, kind))
		}
	}
	return lines
}
