package compare

import (
	"slices"
	"strings"
)

// Expectation describes a difference that is intended, or that is known and not yet fixed.
type Expectation struct {
	// Story, At, Real and Ours are patterns for the fields of a Difference; * matches any text.
	Story, At, Real, Ours string
	// Ends is set if the servers' states diverge here, so the rest of the story is not compared.
	Ends bool
	// Cluster is set if the difference occurs only with several members, which are compared with a
	// standalone ZooKeeper.
	Cluster bool
	// Agent is set if the difference occurs only through an agent.
	Agent bool
	// Maybe is set if the difference depends on timing.
	Maybe bool
	// Why summarizes the cause. Docs quotes the text of docs/zk-compat.md that describes it, and is
	// empty for pending differences, those that a ZooKeeper ensemble shares, and those of agents.
	Why, Docs string
}

// matchPattern reports whether s matches pattern, in which * matches any text.
func matchPattern(pattern, s string) bool {
	parts := strings.Split(pattern, "*")
	if len(parts) == 1 {
		return pattern == s
	}
	rest, ok := strings.CutPrefix(s, parts[0])
	if !ok {
		return false
	}
	last := len(parts) - 1
	for _, p := range parts[1:last] {
		_, after, found := strings.Cut(rest, p)
		if !found {
			return false
		}
		rest = after
	}
	return strings.HasSuffix(rest, parts[last])
}

func (e *Expectation) covers(d *Difference) bool {
	return matchPattern(e.Story, d.Story) && matchPattern(e.At, d.At) &&
		matchPattern(e.Real, d.Real) && matchPattern(e.Ours, d.Ours)
}

// Ledger separates expected from unexpected differences, and tracks which expectations were met.
type Ledger struct {
	Cluster  bool // Strata has several members
	Agent    bool // clients connect to agents
	Expected []Expectation
	met      []bool
}

// Unexpected returns the differences that no expectation covers.
func (l *Ledger) Unexpected(ds []Difference) (bad []Difference) {
	if l.met == nil {
		l.met = make([]bool, len(l.Expected))
	}
	for i := range ds {
		n := slices.IndexFunc(l.Expected, func(e Expectation) bool {
			return (l.Cluster || !e.Cluster) && (l.Agent || !e.Agent) && e.covers(&ds[i])
		})
		if n < 0 {
			bad = append(bad, ds[i])
			continue
		}
		l.met[n] = true
		if l.Expected[n].Ends {
			break
		}
	}
	return bad
}

// Unmet returns the mandatory expectations that no difference has matched so far.
func (l *Ledger) Unmet() (es []Expectation) {
	for i, e := range l.Expected {
		if !e.Maybe && !e.Cluster && (l.Agent || !e.Agent) && (i >= len(l.met) || !l.met[i]) {
			es = append(es, e)
		}
	}
	return es
}
