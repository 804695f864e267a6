package discovery

import (
	"fmt"
	"io"
	"slices"
	"strings"
)

// metric is a figure of a system in one round.
type metric int

const (
	registered metric = iota
	acknowledged
	allCPU
	serversCPU
	heardAdded
	heardAdded99
	heardChanged
	heardDropped
	looked
)

var metrics = []struct {
	metric
	name string
	more bool // more is better
}{
	{registered, "registrations/s, visible at every member", true},
	{acknowledged, "registrations/s, acknowledged", true},
	{allCPU, "total CPU time per registration, µs", false},
	{serversCPU, "server CPU time per registration, µs", false},
	{heardAdded, "registration propagation, median, ms", false},
	{heardAdded99, "registration propagation, p99, ms", false},
	{heardChanged, "update propagation, ms", false},
	{heardDropped, "removal propagation, ms", false},
	{looked, "lookup, ns", false},
}

// figures are those of a system in one round. What it has no figure for is missing.
type figures map[metric]float64

// results are those of each round, by system.
type results map[string][]figures

// median is that of all rounds; ok is false if there are none.
func (r results) median(system string, m metric) (_ float64, ok bool) {
	var all []float64
	for _, f := range r[system] {
		if x, ok := f[m]; ok {
			all = append(all, x)
		}
	}
	return middle(all)
}

// ratio is how many times better one is than the other: the median of what it was in each round.
func (r results) ratio(one, other string, m metric, more bool) (_ float64, ok bool) {
	var all []float64
	for n := range min(len(r[one]), len(r[other])) {
		a, known := r[one][n][m]
		b, both := r[other][n][m]
		if !known || !both || a == 0 || b == 0 {
			continue
		}
		if more {
			a, b = b, a
		}
		all = append(all, b/a)
	}
	return middle(all)
}

func middle(all []float64) (_ float64, ok bool) {
	if len(all) == 0 {
		return 0, false
	}
	slices.Sort(all)
	return (all[(len(all)-1)/2] + all[len(all)/2]) / 2, true
}

// table writes the medians as Markdown. Behind those of the peers, it says how many times better
// Strata is, in members and in agents.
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
			fmt.Fprintf(&text, " %s", number(x))
			members, inOne := r.ratio(inMembers, s.name, m.metric, m.more)
			agents, inOther := r.ratio(inAgents, s.name, m.metric, m.more)
			if s.name != inMembers && s.name != inAgents {
				var times []string
				if inOne {
					times = append(times, number(members))
				}
				if inOther {
					times = append(times, number(agents))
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

// number has three digits.
func number(x float64) string {
	switch {
	case x >= 100:
		return grouped(int(x + 0.5))
	case x >= 10:
		return fmt.Sprintf("%.1f", x)
	}
	return fmt.Sprintf("%.2f", x)
}

// grouped has a comma at each thousand.
func grouped(n int) string {
	if n < 1000 {
		return fmt.Sprint(n)
	}
	return fmt.Sprintf("%s,%03d", grouped(n/1000), n%1000)
}
