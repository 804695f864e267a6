package tree

import (
	"slices"
	"strings"
	"time"

	"github.com/strata-coord/strata/tiers"
)

// History says of which paths former versions are kept. It is one of the settings that all members
// have alike, as versions are a part of the state.
type History struct {
	// Room bounds what all former versions take together, in bytes of memory: see pasts.fit.
	Room  int64
	Rules []HistoryRule
}

// HistoryRule is for the paths at and below Prefix for which no longer prefix has a rule.
type HistoryRule struct {
	Prefix   string
	Versions int           // how many former ones a path keeps at most; 0: none
	Age      time.Duration // for how long after they were replaced; 0: for ever
}

// ownRoot is where the cluster keeps what it needs for itself in znodes.
const ownRoot = "/zookeeper/strata"

// SetHistory replaces the rules. What they don't cover any more is forgotten. Not at FirstLevel:
// there it changes nothing.
func (t *Tree) SetHistory(h *History) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.level > FirstLevel {
		t.pasts.setRules(h)
		t.pasts.prune(t.at, t.level)
	}
}

// setRules takes over rules, for later versions.
func (s *historyStore) setRules(h *History) {
	s.history = h
	s.rules = slices.Clone(h.Rules)
	// Quotas and the configuration of the members change without versions.
	s.rules = slices.DeleteFunc(s.rules, func(r HistoryRule) bool {
		return tiers.AtOrBelow(r.Prefix, "/zookeeper") && !tiers.AtOrBelow(r.Prefix, ownRoot)
	})
	s.rules = append(s.rules, HistoryRule{Prefix: "/zookeeper"})
	slices.SortFunc(s.rules, func(a, b HistoryRule) int {
		if n := len(b.Prefix) - len(a.Prefix); n != 0 {
			return n
		}
		return strings.Compare(a.Prefix, b.Prefix)
	})
	// A prefix without versions matters below one with some.
	for i := len(s.rules) - 1; i >= 0; i-- {
		if s.rules[i].Versions == 0 && ruleIn(s.rules[i+1:], s.rules[i].Prefix) == nil {
			s.rules = slices.Delete(s.rules, i, i+1)
		}
	}
}

// rule is that of a path; nil: it has no history.
func (s *historyStore) rule(path string) *HistoryRule { return ruleIn(s.rules, path) }

func ruleIn(rules []HistoryRule, path string) *HistoryRule {
	for i := range rules {
		if r := &rules[i]; tiers.AtOrBelow(path, r.Prefix) {
			if r.Versions == 0 {
				return nil
			}
			return r
		}
	}
	return nil
}

func appendHistory(b []byte, h *History) []byte {
	b = appendArray(appendInt(appendArray(b, 2), h.Room), len(h.Rules))
	for _, r := range h.Rules {
		b = appendInt(appendString(appendArray(b, 3), r.Prefix), int64(r.Versions))
		b = appendInt(b, r.Age.Milliseconds())
	}
	return b
}

const minRuleSize = 4 // bytes that one takes, encoded

func (r *reader) history() *History {
	r.fields(2)
	h := &History{Room: r.int()}
	if n := r.array(minRuleSize); n > 0 {
		h.Rules = make([]HistoryRule, n)
		for i := range h.Rules {
			r.fields(3)
			rule := &h.Rules[i]
			rule.Prefix, rule.Versions, rule.Age = r.string(), int(r.int32()), r.milliseconds()
			if rule.Versions < 0 || rule.Age < 0 || !tiers.ValidPath(rule.Prefix) {
				r.fail("no rule of a history")
			}
		}
	}
	return h
}
