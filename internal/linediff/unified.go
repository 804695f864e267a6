// Package linediff compares texts line by line. It produces every diff that Strata shows.
//
// Its time and memory are about linear in the size of the texts. A diff is always correct, and is
// the shortest one unless finding that would exceed a work limit; see [search].
package linediff

import (
	"fmt"
	"strconv"
	"strings"
)

// contextLines is the number of unchanged lines that are shown before and after a change.
const contextLines = 3

// Unified returns the difference between two texts in the format of "diff -u", or "" if they are
// equal. Together, the texts must be smaller than 2 GiB.
func Unified(fromName, toName, from, to string) string {
	if from == to {
		return ""
	}
	keptFrom, keptTo := commonLines(from, to)
	a, b := &cursor{text: from, kept: keptFrom}, &cursor{text: to, kept: keptTo}

	var out strings.Builder
	fmt.Fprintf(&out, "--- %s\n+++ %s\n", fromName, toName)
	for {
		unchanged, last := unchangedRun(keptFrom[a.line:], keptTo[b.line:])
		if last {
			return out.String()
		}
		for range unchanged - contextLines {
			a.next()
			b.next()
		}
		writeHunk(&out, a, b)
	}
}

// cursor is a position in one of the texts.
type cursor struct {
	text string // the text from this position on
	line int    // the number of lines before this position
	kept []bool // for each line of the whole text, whether it is unchanged
}

// next consumes a line, and returns it with its newline, if it has one.
func (c *cursor) next() string {
	line := c.text
	if i := strings.IndexByte(line, '\n'); i >= 0 {
		line = line[:i+1]
	}
	c.text = c.text[len(line):]
	c.line++
	return line
}

// unchangedRun returns the number of lines before the next change. If there is no further change,
// last is true.
func unchangedRun(a, b []bool) (n int, last bool) {
	for n < len(a) && n < len(b) && a[n] && b[n] {
		n++
	}
	return n, n == len(a) && n == len(b)
}

// hunkSize returns how many lines of each text belong to the hunk at their start. Changes share a
// hunk if their contexts touch.
func hunkSize(a, b []bool) (i, j int) {
	for {
		n, last := unchangedRun(a[i:], b[j:])
		if last || n > 2*contextLines {
			return i + min(n, contextLines), j + min(n, contextLines)
		}
		i, j = i+n, j+n
		for i < len(a) && !a[i] {
			i++
		}
		for j < len(b) && !b[j] {
			j++
		}
	}
}

// writeHunk writes and consumes the hunk that starts at the cursors.
func writeHunk(out *strings.Builder, a, b *cursor) {
	sizeA, sizeB := hunkSize(a.kept[a.line:], b.kept[b.line:])
	fmt.Fprintf(out, "@@ -%s +%s @@\n", formatRange(a.line, sizeA), formatRange(b.line, sizeB))

	endA, endB := a.line+sizeA, b.line+sizeB
	for a.line < endA || b.line < endB {
		switch {
		case a.line < endA && !a.kept[a.line]:
			writeLine(out, '-', a.next())
		case b.line < endB && !b.kept[b.line]:
			writeLine(out, '+', b.next())
		default:
			writeLine(out, ' ', a.next())
			b.next()
		}
	}
}

func formatRange(linesBefore, size int) string {
	switch size {
	case 0:
		return fmt.Sprintf("%d,0", linesBefore)
	case 1:
		return strconv.Itoa(linesBefore + 1)
	}
	return fmt.Sprintf("%d,%d", linesBefore+1, size)
}

func writeLine(out *strings.Builder, mark byte, line string) {
	out.WriteByte(mark)
	out.WriteString(line)
	if !strings.HasSuffix(line, "\n") {
		out.WriteString("\n\\ No newline at end of file\n")
	}
}
