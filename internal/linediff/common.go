package linediff

import (
	"slices"
	"sort"
	"strings"
)

// lineID identifies the content of a line. IDs are consecutive, starting at 0.
type lineID int32

// commonLines reports for each line of the texts whether it is unchanged. The unchanged lines of
// both texts form the same sequence.
func commonLines(from, to string) (keptFrom, keptTo []bool) {
	ids := make(map[string]lineID)
	allA, allB := identifyLines(from, ids), identifyLines(to, ids)
	inA, inB := locateLines(allA, len(ids)), locateLines(allB, len(ids))

	// A line that only one text has cannot match. Most edits produce only such lines, and so cost
	// the search nothing.
	a, keptFrom := dropUnmatched(allA, inB)
	b, keptTo := dropUnmatched(allB, inA)

	best := align(a, b, nil)
	if best.approximate {
		// The search may have lost the alignment at a long block that was moved. Unique lines
		// restore it, but mislead if they are the ones that moved, so use the better result.
		if anchors := findAnchors(a, b, len(ids)); len(anchors) > 0 {
			if anchored := align(a, b, anchors); anchored.matches > best.matches {
				best = anchored
			}
		}
	}
	narrow(keptFrom, best.keptA)
	narrow(keptTo, best.keptB)
	return keptFrom, keptTo
}

// identifyLines returns the ID of each line, and adds new lines to ids.
func identifyLines(text string, ids map[string]lineID) []lineID {
	lines := make([]lineID, 0, strings.Count(text, "\n")+1)
	for line := range strings.Lines(text) {
		id, known := ids[line]
		if !known {
			id = lineID(len(ids))
			ids[line] = id
		}
		lines = append(lines, id)
	}
	return lines
}

// The results of locateLines for lines that have no single position.
const (
	absent   = -1
	repeated = -2
)

// locateLines returns the position in lines of each ID below idCount.
func locateLines(lines []lineID, idCount int) []int32 {
	positions := slices.Repeat([]int32{absent}, idCount)
	for i, id := range lines {
		if positions[id] == absent {
			positions[id] = int32(i)
		} else {
			positions[id] = repeated
		}
	}
	return positions
}

// dropUnmatched removes the lines that the other text lacks, in place. It also reports which of the
// original lines remain.
func dropUnmatched(lines []lineID, inOther []int32) (rest []lineID, remains []bool) {
	rest, remains = lines[:0], make([]bool, len(lines))
	for i, id := range lines {
		if inOther[id] != absent {
			rest = append(rest, id)
			remains[i] = true
		}
	}
	return rest, remains
}

// narrow replaces the true elements of remains with the elements of kept, in order.
func narrow(remains, kept []bool) {
	for i := range remains {
		if remains[i] {
			remains[i], kept = kept[0], kept[1:]
		}
	}
}

// findAnchors returns a longest sequence of lines that occur once in each text, and in the same
// order. It uses patience sorting.
func findAnchors(a, b []lineID, idCount int) []point {
	inA, inB := locateLines(a, idCount), locateLines(b, idCount)
	var ends []lineID                   // ends[n] ends the best sequence of n+1 lines so far
	previous := make([]lineID, idCount) // the predecessor of each line in its sequence
	for _, id := range a {
		if inA[id] < 0 || inB[id] < 0 {
			continue
		}
		n := sort.Search(len(ends), func(n int) bool { return inB[ends[n]] > inB[id] })
		if n > 0 {
			previous[id] = ends[n-1]
		}
		if n == len(ends) {
			ends = append(ends, id)
		} else {
			ends[n] = id
		}
	}
	if len(ends) == 0 {
		return nil
	}

	anchors := make([]point, len(ends))
	id := ends[len(ends)-1]
	for n := range slices.Backward(anchors) {
		anchors[n] = point{int(inA[id]), int(inB[id])}
		id = previous[id]
	}
	return anchors
}
