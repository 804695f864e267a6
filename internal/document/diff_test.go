package document

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/strata-coord/strata/internal/testkit/longtest"
)

func diffOf(from, to string) string { return Diff("a", "b", []byte(from), []byte(to)) }

func splitLines(text string) []string { return slices.Collect(strings.Lines(text)) }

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

// applyDiff applies the diff of two texts to the first, with exact positions and context, and
// expects the second. It returns the number of deleted and inserted lines.
func applyDiff(t *testing.T, from, to string) (edits int) {
	t.Helper()
	diff := strings.TrimPrefix(diffOf(from, to), "--- a\n+++ b\n")
	lines, old := splitLines(diff), splitLines(from)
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

func TestDiffHasFormatOfGNUDiff(t *testing.T) {
	const five = "1\n2\n3\n4\n5\n"
	for _, c := range []struct{ name, from, to, want string }{
		{"created", "", "a\n", "@@ -0,0 +1 @@\n+a\n"},
		{"emptied", "a\nb\n", "", "@@ -1,2 +0,0 @@\n-a\n-b\n"},
		{"newline", "a", "a\n", "@@ -1 +1 @@\n-a\n\\ No newline at end of file\n+a\n"},
		{"content like a header", "@@ -1,1 +1,1 @@\n", "a,1 \n", "@@ -1 +1 @@\n-@@ -1,1 +1,1 @@\n+a,1 \n"},
		{"ten lines", strings.Repeat("a\n", 10), "", "@@ -1,10 +0,0 @@\n" + strings.Repeat("-a\n", 10)},
		{"one hunk", "a\n" + five, five + "b\n", "@@ -1,6 +1,6 @@\n-a\n 1\n 2\n 3\n 4\n 5\n+b\n"},
		{"two hunks", "a\n" + five + "6\n7\n", five + "6\n7\nb\n",
			"@@ -1,4 +1,3 @@\n-a\n 1\n 2\n 3\n@@ -6,3 +5,4 @@\n 5\n 6\n 7\n+b\n"},
	} {
		if got, want := diffOf(c.from, c.to), "--- a\n+++ b\n"+c.want; got != want {
			t.Errorf("%s: diff = %q, want %q", c.name, got, want)
		}
	}
	if got := diffOf(five, five); got != "" {
		t.Errorf("diff of equal texts = %q, want none", got)
	}
}

// fewestEdits returns the length of the shortest diff, by dynamic programming.
func fewestEdits(a, b []string) int {
	common := make([]int, len(b)+1) // the longest common subsequence with each prefix of b
	for _, line := range a {
		previous := slices.Clone(common)
		for j := range b {
			common[j+1] = max(common[j], previous[j+1])
			if line == b[j] {
				common[j+1] = previous[j] + 1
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
		if got, want := applyDiff(t, from, to), fewestEdits(splitLines(from), splitLines(to)); got != want {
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
func TestDiffOfLargeDocumentsAppliesAndStaysShort(t *testing.T) {
	const quickSize, fullSize = 64 << 10, 2 << 20
	for name, line := range map[string]func(int) string{
		"unique lines": func(i int) string { return fmt.Sprint("key", i) },
		"records":      func(i int) string { return []string{"{", fmt.Sprint(`  "id": `, i), `  "enabled": true`, "}"}[i%4] },
	} {
		t.Run(name, func(t *testing.T) {
			random := rand.New(rand.NewPCG(3, 4))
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
				if got := applyDiff(t, from, strings.Join(edited, "")); got > 3*changes {
					t.Errorf("diff of %d changes has %d edits, want at most three times as many", changes, got)
				}
			}
			random.Shuffle(len(lines), func(i, j int) { lines[i], lines[j] = lines[j], lines[i] })
			applyDiff(t, from, strings.Join(lines, ""))
		})
	}
}

func TestDiffAlignsRepeatedLinesAtUniqueOnes(t *testing.T) {
	const block = 4096
	unique := generate(128<<10, strconv.Itoa)
	join := func(parts ...[]string) string { return strings.Join(slices.Concat(parts...), "") }
	head, middle, tail := unique[:block], unique[block:len(unique)-block], unique[len(unique)-block:]
	repeated := strings.Repeat("a\nb\nc\nd\n", block)
	var records string
	for i := range 100 {
		records += fmt.Sprintf("- name: web%d\n  port: 80\n  enabled: false\n  weight: 1\n", i)
	}
	for _, c := range []struct {
		name, from, to string
		want           int
	}{
		{"swapped blocks", join(unique), join(tail, middle, head), 4 * block},
		{"one change without unique lines", repeated + repeated, repeated + "c\n" + repeated, 1},
		{"one field of each record", records, strings.ReplaceAll(records, "false", "true"), 2 * 100},
	} {
		if got := applyDiff(t, c.from, c.to); got != c.want {
			t.Errorf("%s: diff has %d edits, want %d", c.name, got, c.want)
		}
	}
}

func TestDiffMarksOnlyChangedLinesAmongRepeatedOnes(t *testing.T) {
	var section, records string
	for i := range 100 {
		section += fmt.Sprintf("  key%d: %[1]d\n", i)
		records += fmt.Sprintf("- name: web%d\n  cpu: 1\n  tls: true\n  zone: a\n  timeout: 5\n", i)
	}
	environments := "staging:\n" + section + "production:\n"
	table := strings.Repeat("a\nb\nc\n", 300)
	edit := func(text string, pairs ...string) string { return strings.NewReplacer(pairs...).Replace(text) }
	for _, c := range []struct {
		name, from, to string
		want           int
	}{
		{"two keys of one environment", environments + section,
			environments + edit(section, ": 3\n", ": 0\n", ": 96\n", ": 0\n"), 4},
		{"two fields of each record", records, edit(records, "cpu: 1", "cpu: 2", "timeout: 5", "timeout: 9"), 400},
		{"renamed records", records, edit(records, "web", "api"), 200},
		{"both ends of a table", "c\n" + table + "c\n", "b\n" + table + "b\n", 4},
	} {
		if got := applyDiff(t, c.from, c.to); got != c.want {
			t.Errorf("%s: diff has %d edits, want %d", c.name, got, c.want)
		}
	}
}

// File sync compares files of up to 64 MiB.
func TestDiffOfLargestFileApplies(t *testing.T) {
	longtest.Slow(t)
	lines := generate(64<<20, func(i int) string { return fmt.Sprintf("%511d", i) })
	from := strings.Join(lines, "")
	lines[1], lines[len(lines)-2] = lines[len(lines)-2], lines[1]
	if got := applyDiff(t, from, strings.Join(lines, "")); got != 4 {
		t.Errorf("diff of two swapped lines has %d edits, want 4", got)
	}
}

func TestDiffLimitsLines(t *testing.T) {
	half := strings.Repeat("\n", maxDiffLines/2)
	if got := applyDiff(t, half, "a"+half); got != 2 {
		t.Errorf("diff at the limit has %d edits, want 2", got)
	}
	const want = "a and b differ (too many lines to diff): 262144 and 262145 bytes\n"
	if got := diffOf(half, half+"\n"); got != want {
		t.Errorf("diff above the limit = %.100q, want %q", got, want)
	}
}
