package linediff

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/strata-coord/strata/internal/testkit/longtest"
)

func split(text string) []string { return slices.Collect(strings.Lines(text)) }

// parseRange returns the number of lines before a hunk and in it.
func parseRange(text string) (before, size int) {
	first, count, found := strings.Cut(text[1:], ",")
	if !found {
		count = "1"
	}
	before, _ = strconv.Atoi(first)
	size, _ = strconv.Atoi(count)
	return before - min(size, 1), size
}

// roundTrip applies the diff of two texts to the first, with exact positions and context, and
// expects the second. It returns the number of deleted and inserted lines.
func roundTrip(t *testing.T, from, to string) (edits int) {
	t.Helper()
	diff := strings.TrimPrefix(Unified("a", "b", from, to), "--- a\n+++ b\n")
	lines, old := split(diff), split(from)
	var result []string
	consumed := 0
	for len(lines) > 0 {
		header := strings.Fields(lines[0])
		lines = lines[1:]
		startA, sizeA := parseRange(header[1])
		startB, sizeB := parseRange(header[2])
		result = append(result, old[consumed:startA]...)
		consumed = startA
		if len(result) != startB {
			t.Fatalf("hunk %v starts after %d lines of the result", header, len(result))
		}

		for len(lines) > 0 && lines[0][0] != '@' {
			mark, line := lines[0][0], lines[0][1:]
			lines = lines[1:]
			if len(lines) > 0 && lines[0][0] == '\\' {
				line, lines = strings.TrimSuffix(line, "\n"), lines[1:]
			}
			if mark != '+' {
				if old[consumed] != line {
					t.Fatalf("hunk %v has the line %q, want %q", header, line, old[consumed])
				}
				consumed++
			}
			if mark != '-' {
				result = append(result, line)
			}
			if mark != ' ' {
				edits++
			}
		}
		if consumed != startA+sizeA || len(result) != startB+sizeB {
			t.Fatalf("hunk %v ends at the lines %d and %d", header, consumed, len(result))
		}
	}
	if got := strings.Join(append(result, old[consumed:]...), ""); got != to {
		t.Fatalf("applying %.200q to %.200q = %.200q, want %.200q", diff, from, got, to)
	}
	return edits
}

func TestUnifiedHasFormatOfGNUDiff(t *testing.T) {
	const six = "1\n2\n3\n4\n5\n6\n"
	for _, c := range []struct{ name, from, to, want string }{
		{"created", "", "a\n", "@@ -0,0 +1 @@\n+a\n"},
		{"emptied", "a\nb\n", "", "@@ -1,2 +0,0 @@\n-a\n-b\n"},
		{"newline", "a", "a\n", "@@ -1 +1 @@\n-a\n\\ No newline at end of file\n+a\n"},
		{"one hunk", "a\n" + six, six + "b\n", "@@ -1,7 +1,7 @@\n-a\n 1\n 2\n 3\n 4\n 5\n 6\n+b\n"},
		{"two hunks", "a\n" + six + "7\n", six + "7\nb\n",
			"@@ -1,4 +1,3 @@\n-a\n 1\n 2\n 3\n@@ -6,3 +5,4 @@\n 5\n 6\n 7\n+b\n"},
	} {
		if got, want := Unified("a", "b", c.from, c.to), "--- a\n+++ b\n"+c.want; got != want {
			t.Errorf("%s: diff = %q, want %q", c.name, got, want)
		}
	}
	if got := Unified("a", "b", six, six); got != "" {
		t.Errorf("diff of equal texts = %q, want none", got)
	}
}

// editDistance is the textbook's quadratic algorithm.
func editDistance(a, b []string) int {
	common := make([]int, len(b)+1)
	for i := range a {
		above := slices.Clone(common)
		for j := range b {
			common[j+1] = max(common[j], above[j+1])
			if a[i] == b[j] {
				common[j+1] = above[j] + 1
			}
		}
	}
	return len(a) + len(b) - 2*common[len(b)]
}

func TestDiffOfSmallTextsAppliesAndIsShortest(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	parts := []string{"a\n", "\n", "b\n", "-", "+\r\n", "@@ ", "\\", "é", "\xff\n", "--- a\n"}
	text := func() (s string) {
		kinds := 1 + random.IntN(len(parts))
		for range random.IntN(60) {
			s += parts[random.IntN(kinds)]
		}
		return s
	}
	for range 3000 {
		from, to := text(), text()
		if got, want := roundTrip(t, from, to), editDistance(split(from), split(to)); got != want {
			t.Fatalf("diff of %q and %q has %d edits, want %d", from, to, got, want)
		}
	}
}

func generate(size int, line func(int) string) (lines []string) {
	for size > 0 {
		lines = append(lines, line(len(lines))+"\n")
		size -= len(lines[len(lines)-1])
	}
	return lines
}

// At full size, two documents have the 4 MiB up to which config.Diff compares lines.
func TestDiffOfLargeDocumentsAppliesAndShowsOnlyEdits(t *testing.T) {
	const quickSize, fullSize = 64 << 10, 2 << 20
	var random *rand.Rand
	for name, line := range map[string]func(int) string{
		"unique lines": func(i int) string { return fmt.Sprint("key", i) },
		"records":      func(i int) string { return []string{"{", fmt.Sprint(i), "on", "}"}[i%4] },
		"two lines":    func(int) string { return []string{"enabled", "disabled"}[random.IntN(2)] },
	} {
		t.Run(name, func(t *testing.T) {
			random = rand.New(rand.NewPCG(3, 4))
			size := longtest.Pick(quickSize, fullSize)
			if name == "unique lines" {
				size = longtest.PickQuick(quickSize, fullSize)
			}
			lines := generate(size, line)
			from := strings.Join(lines, "")
			for _, changes := range []int{10, 500, len(lines) / 5} {
				edited := slices.Clone(lines)
				for range changes { // each is at most two edits
					i, other := random.IntN(len(lines)), lines[random.IntN(len(lines))]
					edited[i] = []string{"", "new\n", other, lines[i] + other}[random.IntN(4)]
				}
				if got := roundTrip(t, from, strings.Join(edited, "")); got > 2*changes {
					t.Errorf("diff of %d changes has %d edits, want at most twice as many", changes, got)
				}
			}
			random.Shuffle(len(lines), func(i, j int) { lines[i], lines[j] = lines[j], lines[i] })
			roundTrip(t, from, strings.Join(lines, ""))
		})
	}
}

func TestDiffKeepsAlignmentBeyondOneRound(t *testing.T) {
	const block = 2 * maxEdits
	unique := generate(128<<10, strconv.Itoa)
	join := func(parts ...[]string) string { return strings.Join(slices.Concat(parts...), "") }
	head, middle, tail := unique[:block], unique[block:len(unique)-block], unique[len(unique)-block:]
	records, added := strings.Repeat("a\nb\nc\nd\n", block), strings.Repeat("new\n", block)
	for _, c := range []struct {
		name, from, to string
		want           int
	}{
		{"swapped blocks", join(unique), join(tail, middle, head), 4 * block},
		{"new blocks", records, added + records + added, 2 * block},
		{"block of known lines", records + records, records + strings.Repeat("c\n", block) + records, block},
		{"moved unique line", "x\n" + records, strings.ReplaceAll(records, "b\n", "b\nb\n") + "x\n", block + 2},
	} {
		if got := roundTrip(t, c.from, c.to); got > c.want {
			t.Errorf("%s: diff has %d edits, want %d", c.name, got, c.want)
		}
	}
}

// File sync compares files of up to 64 MiB.
func TestDiffOfLargestFileApplies(t *testing.T) {
	longtest.Slow(t)
	lines := generate(64<<20, func(i int) string { return fmt.Sprintf("%255d", i) })
	from := strings.Join(lines, "")
	lines[1], lines[len(lines)-2] = lines[len(lines)-2], lines[1]
	if got := roundTrip(t, from, strings.Join(lines, "")); got != 4 {
		t.Errorf("diff of two swapped lines has %d edits, want 4", got)
	}
}

func TestSearchWorkIsLinear(t *testing.T) {
	const lines = 10_000
	random := rand.New(rand.NewPCG(5, 6))
	for name, line := range map[string]func() int{
		"dissimilar": func() int { return random.IntN(1000) },
		"long runs":  func() int { return max(0, random.IntN(1000)-900) },
	} {
		both := make([]lineID, 2*lines)
		for i := range both {
			both[i] = lineID(line())
		}
		s := align(both[:lines], both[lines:], nil)
		if limit := 2 * minEdits * len(both); -s.budget > limit {
			t.Errorf("%s: took %d steps beyond the budget, want at most %d", name, -s.budget, limit)
		}
		if limit := maxEdits * maxEdits; cap(s.reach) > limit {
			t.Errorf("%s: the table has %d entries, want at most %d", name, cap(s.reach), limit)
		}
	}
}
