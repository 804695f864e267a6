package tree

import (
	"slices"
	"strings"
	"time"

	"github.com/strata-coord/strata/tiers"
)

// History configures the paths for which previous versions are retained. It is replicated, because
// the retained versions are part of the replicated state.
type History struct {
	// Room is the memory budget in bytes for all retained versions; see historyStore.evict.
	Room  int64
	Rules []HistoryRule
}

// HistoryRule sets the version retention for the paths at and below Prefix. The rule with the
// longest matching prefix applies.
type HistoryRule struct {
	Prefix   string
	Versions int           // maximum number of previous versions per path; 0 disables history
	Age      time.Duration // how long a version is retained once replaced; 0 for no limit
}

// ownRoot is the root of the znodes in which Strata stores its own state.
const ownRoot = "/zookeeper/strata"

// SetHistory replaces the rules for retaining previous versions of znodes, and discards the
// versions that the new rules do not retain. It does nothing at feature level 0.
func (t *Tree) SetHistory(h *History) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.level > FirstLevel {
		t.pasts.setRules(h)
		t.pasts.prune(t.at, t.level)
	}
}

// HistoryConfig returns the last value passed to SetHistory, or nil. The caller must not modify it.
func (t *Tree) HistoryConfig() *History {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return t.pasts.history
}

// setRules installs history rules, sorted by descending prefix length. It does not prune existing
// versions.
func (s *historyStore) setRules(h *History) {
	s.history = h
	s.rules = slices.Clone(h.Rules)
	// The tree itself rewrites the quota and configuration znodes, which therefore have no history.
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
	// Drop each rule that disables version history unless it overrides an ancestor's rule that
	// enables it.
	for i := len(s.rules) - 1; i >= 0; i-- {
		if s.rules[i].Versions == 0 && ruleIn(s.rules[i+1:], s.rules[i].Prefix) == nil {
			s.rules = slices.Delete(s.rules, i, i+1)
		}
	}
}

// rule returns the history rule for path, or nil if no versions of path are retained.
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
	if h == nil {
		return appendNil(b)
	}
	b = appendArray(appendInt(appendArray(b, 2), h.Room), len(h.Rules))
	for _, r := range h.Rules {
		b = appendInt(appendString(appendArray(b, 3), r.Prefix), int64(r.Versions))
		b = appendInt(b, r.Age.Milliseconds())
	}
	return b
}

const minRuleSize = 4 // minimum encoded size of a HistoryRule in bytes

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
				r.fail("a route's encoded version history setting is invalid")
			}
		}
	}
	return h
}
