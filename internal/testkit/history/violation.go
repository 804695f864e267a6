package history

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"
)

// Violation is the error that describes a failed consistency check.
type Violation struct {
	Check string // the name of the check that failed
	What  string
	// Story lists the recorded calls and events around the violation, in order. Calls are listed by
	// their start time.
	Story string
}

func (v *Violation) Error() string { return fmt.Sprintf("%s: %s\n%s", v.Check, v.What, v.Story) }

// reportLines is the number of history lines that a violation report shows.
const reportLines = 60

// violation builds a Violation whose report shows the history up to shortly after the given point.
func (h *history) violation(check string, when stamp, about []*Op, format string, args ...any) error {
	type line struct {
		when stamp
		text string
	}
	var lines []line
	for _, o := range h.ops {
		lines = append(lines, line{o.called, o.String()})
	}
	for _, s := range h.events {
		by := s.observer.client
		lines = append(lines, line{s.when, fmt.Sprintf("%s at %s receives event %v %s zxid=%v",
			by.name, by.member, s.event.Type, s.event.Path, s.event.Zxid)})
	}
	for _, g := range h.grants {
		lines = append(lines, line{g.from, g.String()})
	}
	for _, n := range h.notes {
		lines = append(lines, line{n.when, "*** " + n.text})
	}
	slices.SortFunc(lines, func(a, b line) int { return cmp.Compare(a.when.seq, b.when.seq) })
	end, _ := slices.BinarySearchFunc(lines, when.seq+1,
		func(l line, seq int64) int { return cmp.Compare(l.when.seq, seq) })
	end = min(end+5, len(lines))
	var b strings.Builder
	for _, o := range about {
		fmt.Fprintf(&b, "  about %12v  %v\n", o.called.at.Round(time.Microsecond), o)
	}
	// Include injected faults from before the reported part of the history too, because they are
	// rare and important.
	from := max(0, end-reportLines)
	for _, l := range lines[:from] {
		if strings.HasPrefix(l.text, "*** ") {
			fmt.Fprintf(&b, "  %12v  %s\n", l.when.at.Round(time.Microsecond), l.text)
		}
	}
	for _, l := range lines[from:end] {
		fmt.Fprintf(&b, "  %12v  %s\n", l.when.at.Round(time.Microsecond), l.text)
	}
	return &Violation{Check: check, What: fmt.Sprintf(format, args...), Story: b.String()}
}
