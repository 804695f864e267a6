package document

import (
	"bytes"
	"fmt"
	"strings"

	"github.com/rogpeppe/go-internal/diff"
)

// maxDiffLines limits the lines of both texts together. The library allocates up to 300 bytes for
// each line, however short it is.
const maxDiffLines = 1 << 19

// These limit the search for the shortest diff, which needs quadratic time and memory.
const (
	maxDiffEdits = 2048     // deleted and inserted lines
	maxDiffSteps = 32 << 20 // comparisons of equal lines
)

// Diff returns the difference between two texts in the format of "diff -u", or "" if they are
// equal. If they have too many lines, it returns one line that says so.
//
// The diff is the shortest one, unless finding that exceeds a limit. The texts are then aligned only
// at their ends, and at lines that occur once in each, so repeated lines can appear as changed.
func Diff(fromName, toName string, from, to []byte) string {
	if bytes.Equal(from, to) {
		return ""
	}
	newline := []byte("\n")
	if bytes.Count(from, newline)+bytes.Count(to, newline) > maxDiffLines {
		return fmt.Sprintf("%s and %s differ (too many lines to diff): %d and %d bytes\n",
			fromName, toName, len(from), len(to))
	}

	// The library aligns only unique lines, so labels make the unchanged ones unique.
	deleted, inserted, labeled := findEdits(numberLines(from, to))
	if labeled {
		from, to = labelLines(from, deleted), labelLines(to, inserted)
	}
	hunks := strings.TrimPrefix(string(diff.Diff("a", from, "b", to)), "diff a b\n--- a\n+++ b\n")

	var out strings.Builder
	fmt.Fprintf(&out, "--- %s\n+++ %s\n", fromName, toName)
	for line := range strings.Lines(hunks) {
		switch {
		case line[0] == '@': // "diff -u" omits the length of a range with one line
			line = strings.ReplaceAll(line, ",1 ", " ")
		case labeled && line[0] != '\\':
			out.WriteByte(line[0])
			_, line, _ = strings.Cut(line, ":")
		}
		out.WriteString(line)
	}
	return out.String()
}

// numberLines returns a number for each line of two texts, which is the same for equal lines.
func numberLines(from, to []byte) (a, b []int) {
	numbers := make(map[string]int)
	convert := func(text []byte) (all []int) {
		for line := range strings.Lines(string(text)) {
			if numbers[line] == 0 {
				numbers[line] = len(numbers) + 1
			}
			all = append(all, numbers[line])
		}
		return all
	}
	return convert(from), convert(to)
}

// labelLines prefixes the unchanged lines with "1:", "2:" and so on, and the others with ":".
func labelLines(text []byte, changed map[int]bool) (labeled []byte) {
	var index, unchanged int
	for line := range bytes.Lines(text) {
		if !changed[index] {
			unchanged++
			labeled = fmt.Append(labeled, unchanged)
		}
		labeled = append(append(labeled, ':'), line...)
		index++
	}
	return labeled
}

// findEdits returns the indexes of the fewest lines to delete from a and to insert from b, using
// the greedy algorithm of Myers. ok is false if the search has exceeded a limit.
//
// reach[e][d] is the greatest number of lines of a that a path with e edits can consume, if d of
// them are deletions. That path has consumed e-2d more lines of b than of a.
func findEdits(a, b []int) (deleted, inserted map[int]bool, ok bool) {
	var reach [][]int
	for e, steps := 0, 0; e <= maxDiffEdits && steps <= maxDiffSteps; e++ {
		reach = append(reach, make([]int, e+1))
		for d := range e + 1 {
			x, _ := afterLastEdit(reach, e, d)
			y := x + e - 2*d
			for x < len(a) && y < len(b) && a[x] == b[y] {
				x, y, steps = x+1, y+1, steps+1
			}
			reach[e][d] = x
			if x == len(a) && y == len(b) {
				deleted, inserted = traceEdits(reach, e, d)
				return deleted, inserted, true
			}
		}
	}
	return nil, nil, false
}

// afterLastEdit returns how many lines of a the path reach[e][d] has consumed after its last edit.
func afterLastEdit(reach [][]int, e, d int) (x int, isDeletion bool) {
	switch {
	case e == 0:
		return 0, false
	case d == e, d > 0 && reach[e-1][d-1] >= reach[e-1][d]:
		return reach[e-1][d-1] + 1, true
	}
	return reach[e-1][d], false
}

// traceEdits returns the edits of the path reach[e][d].
func traceEdits(reach [][]int, e, d int) (deleted, inserted map[int]bool) {
	deleted, inserted = make(map[int]bool), make(map[int]bool)
	for ; e > 0; e-- {
		if x, isDeletion := afterLastEdit(reach, e, d); isDeletion {
			deleted[x-1] = true
			d--
		} else {
			y := x + e - 2*d
			inserted[y-1] = true
		}
	}
	return deleted, inserted
}
