package discovery

import (
	"fmt"
	"io"
	"slices"
	"strings"
)

// metric identifies one result of a system in one round.
type metric int

const (
	registered metric = iota
	acknowledged
	allCPU
	serversCPU
	addLatency
	addLatencyP99
	changeLatency
	dropLatency
	lookupTime
)

var metrics = []struct {
	metric
	name           string
	higherIsBetter bool
}{
	{registered, "registrations/s, visible at every member", true},
	{acknowledged, "registrations/s, acknowledged", true},
	{allCPU, "total CPU time per registration, µs", false},
	{serversCPU, "server CPU time per registration, µs", false},
	{addLatency, "registration propagation, median, ms", false},
	{addLatencyP99, "registration propagation, p99, ms", false},
	{changeLatency, "update propagation, ms", false},
	{dropLatency, "removal propagation, ms", false},
	{lookupTime, "lookup, ns", false},
}

// roundResults holds the results of one system in one round. Unmeasured metrics are absent.
type roundResults map[metric]float64

// results holds the rounds of each system, by system name.
type results map[string][]roundResults

// median returns the median over all rounds, and false if no round has the metric.
func (r results) median(system string, m metric) (_ float64, ok bool) {
	var all []float64
	for _, f := range r[system] {
		if x, ok := f[m]; ok {
			all = append(all, x)
		}
	}
	return medianOf(all)
}

// ratio returns the factor by which one system is better than the other, as the median of the
// rounds.
func (r results) ratio(one, other string, m metric, higherIsBetter bool) (_ float64, ok bool) {
	var all []float64
	for n := range min(len(r[one]), len(r[other])) {
		a, known := r[one][n][m]
		b, both := r[other][n][m]
		if !known || !both || a == 0 || b == 0 {
			continue
		}
		if higherIsBetter {
			a, b = b, a
		}
		all = append(all, b/a)
	}
	return medianOf(all)
}

func medianOf(all []float64) (_ float64, ok bool) {
	if len(all) == 0 {
		return 0, false
	}
	slices.Sort(all)
	return (all[(len(all)-1)/2] + all[len(all)/2]) / 2, true
}

// table writes the medians as Markdown. Each peer's cell also shows the factors by which Strata's
// members and agents are better.
func (r results) table(w io.Writer, all []system) error {
	var text strings.Builder
	text.WriteString("| |")
	for _, s := range all {
		fmt.Fprintf(&text, " %s |", s.name)
	}
	text.WriteString("\n|---|" + strings.Repeat("--:|", len(all)) + "\n")
	for _, m := range metrics {
		fmt.Fprintf(&text, "| %s |", m.name)
		for _, s := range all {
			x, ok := r.median(s.name, m.metric)
			if !ok {
				text.WriteString(" |")
				continue
			}
			fmt.Fprintf(&text, " %s", formatNumber(x))
			members, hasMembers := r.ratio(strataMembers, s.name, m.metric, m.higherIsBetter)
			agents, hasAgents := r.ratio(strataAgents, s.name, m.metric, m.higherIsBetter)
			if s.name != strataMembers && s.name != strataAgents {
				var times []string
				if hasMembers {
					times = append(times, formatNumber(members))
				}
				if hasAgents {
					times = append(times, formatNumber(agents))
				}
				fmt.Fprintf(&text, " (%s×)", strings.Join(times, ", "))
			}
			text.WriteString(" |")
		}
		text.WriteString("\n")
	}
	_, err := io.WriteString(w, text.String())
	return err
}

// formatNumber formats x with at least three digits.
func formatNumber(x float64) string {
	switch {
	case x >= 100:
		return groupThousands(int(x + 0.5))
	case x >= 10:
		return fmt.Sprintf("%.1f", x)
	}
	return fmt.Sprintf("%.2f", x)
}

// groupThousands formats n with thousands separators.
func groupThousands(n int) string {
	if n < 1000 {
		return fmt.Sprint(n)
	}
	return fmt.Sprintf("%s,%03d", groupThousands(n/1000), n%1000)
}
