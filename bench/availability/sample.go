package availability

import (
	"fmt"
	"math"
	"slices"
	"strings"
)

// These margins are the smallest differences that count. They allow for variation between runs
// even if a row has too few runs to show it.
const (
	shareMarginPoints = 2
	timeMarginSeconds = 0.5
	timeMarginPercent = 25
)

// sample holds one value from each run of a row.
type sample []float64

func (s sample) mean() float64 {
	var sum float64
	for _, v := range s {
		sum += v
	}
	return sum / float64(len(s))
}

func (s sample) spread() float64 { return slices.Max(s) - slices.Min(s) }

// exceeds reports whether the mean of s is higher than that of other by more than the margin, and
// by more than the spread of either sample.
func (s sample) exceeds(other sample, margin float64) bool {
	return s.mean()-other.mean() > max(margin, s.spread(), other.spread())
}

// scale defines how the values of a column are printed and compared.
type scale struct {
	format func(sample) string
	loses  func(ours, theirs sample) bool
}

var (
	successShare = scale{meanAndRange("%", 1), func(ours, theirs sample) bool {
		return theirs.exceeds(ours, shareMarginPoints)
	}}
	failureShare = scale{meanAndRange("%", 1), func(ours, theirs sample) bool {
		return ours.exceeds(theirs, shareMarginPoints)
	}}
	shortTime = scale{meanAndRange(" s", 2), isSlower}
	longTime  = scale{meanAndRange(" s", 1), isSlower}
	lossCount = scale{meanAndRange("", 0), func(ours, theirs sample) bool {
		return ours.exceeds(theirs, 0)
	}}
	uncompared = scale{meanAndRange("", 0), func(_, _ sample) bool { return false }}
	// outcome has the value 1 for a run that succeeded, and otherwise 0.
	outcome = scale{formatOutcome, func(ours, theirs sample) bool {
		return slices.Min(ours) < slices.Min(theirs)
	}}
)

func isSlower(ours, theirs sample) bool {
	return ours.exceeds(theirs, max(timeMarginSeconds, theirs.mean()*timeMarginPercent/100))
}

// meanAndRange returns a format that prints the mean of the runs, and their range if they differ.
func meanAndRange(unit string, decimals int) func(sample) string {
	return func(s sample) string {
		low := fmt.Sprintf("%.*f", decimals, slices.Min(s))
		high := fmt.Sprintf("%.*f", decimals, slices.Max(s))
		if low == high {
			return low + unit
		}
		return fmt.Sprintf("%.*f%s (%s–%s)", max(decimals, 1), s.mean(), unit, low, high)
	}
}

func formatOutcome(s sample) string {
	switch {
	case slices.Min(s) == 1:
		return "yes"
	case slices.Max(s) == 0:
		return "**no**"
	}
	return fmt.Sprintf("**%.0f of %d**", s.mean()*float64(len(s)), len(s))
}

func outcomeValue(succeeded bool) float64 {
	if succeeded {
		return 1
	}
	return 0
}

// column is one value of the results of type T, and a criterion by which Strata can lose a row.
type column[T any] struct {
	title     string
	criterion string // the name in a verdict
	scale     scale
	value     func(T) float64 // returns NaN if the row does not measure the value
}

// valueIf returns v if it was measured, and otherwise NaN.
func valueIf(measured bool, v float64) float64 {
	if measured {
		return v
	}
	return math.NaN()
}

func (c column[T]) sample(runs []T) sample {
	var s sample
	for _, r := range runs {
		if v := c.value(r); !math.IsNaN(v) {
			s = append(s, v)
		}
	}
	return s
}

// columns is a table of results.
type columns[T any] []column[T]

// header returns the first two lines of the table. The labels precede the number of runs.
func (cs columns[T]) header(labels ...string) string {
	titles := append(slices.Clone(labels), "Runs")
	for _, c := range cs {
		titles = append(titles, c.title)
	}
	return tableLine(titles) +
		"|" + strings.Repeat("---|", len(labels)) + strings.Repeat("--:|", len(cs)+1) + "\n"
}

// line returns the line that summarizes the runs.
func (cs columns[T]) line(runs []T, labels ...string) string {
	cells := append(slices.Clone(labels), fmt.Sprint(len(runs)))
	for _, c := range cs {
		var cell string
		if s := c.sample(runs); len(s) > 0 {
			cell = c.scale.format(s)
		}
		cells = append(cells, cell)
	}
	return tableLine(cells)
}

// failureLine returns the line for n runs without a measurement, or nothing if n is 0.
func (cs columns[T]) failureLine(n int, labels ...string) string {
	if n == 0 {
		return ""
	}
	return tableLine(slices.Concat(labels, []string{fmt.Sprint(n), "**trial failed**"},
		make([]string, len(cs)-1)))
}

// appendDeficits appends the criteria by which ours loses to theirs, unless reasons has them.
func (cs columns[T]) appendDeficits(reasons []string, ours, theirs []T) []string {
	for _, c := range cs {
		our, their := c.sample(ours), c.sample(theirs)
		if len(our) > 0 && len(their) > 0 && c.scale.loses(our, their) &&
			!slices.Contains(reasons, c.criterion) {
			reasons = append(reasons, c.criterion)
		}
	}
	return reasons
}

func tableLine(cells []string) string { return "| " + strings.Join(cells, " | ") + " |\n" }
