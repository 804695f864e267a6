package watch

import (
	"errors"

	"github.com/strata-coord/strata/tiers"
)

// State is what is known about a znode at one point in time. The zero value is an unknown state.
type State struct {
	Exists, Missing bool
	Stat            tiers.Stat // zero if the znode's version is unknown
}

// StateOf returns the state that a read with the given Stat and error has shown.
func StateOf(s *tiers.Stat, err error) State {
	if err != nil {
		return State{Missing: errors.Is(err, tiers.ErrNoNode)}
	}
	return State{Exists: true, Stat: *s}
}

// Same reports whether the znode exists in both states, in a version that a one-shot watch of the
// given scope cannot tell apart.
func (s *State) Same(other *State, scope tiers.Scope) bool {
	a, b := &s.Stat, &other.Stat
	if !s.Exists || !other.Exists || a.Czxid != b.Czxid || *a == (tiers.Stat{}) {
		return false
	}
	if scope == tiers.ScopeChildren {
		return a.Pzxid == b.Pzxid && a.Cversion == b.Cversion && a.NumChildren == b.NumChildren
	}
	return a.Mzxid == b.Mzxid && a.Version == b.Version
}

// Missed returns the events that a watch has missed while its znode went from state s to state now.
// If since is not zero, it is the zxid of s, and the znode is in the replicated tree. Where the
// states cannot rule out a change, Missed assumes one.
//
// For a recursive watch, one NodeDataChanged stands for any change of the znode's descendants.
func (s *State) Missed(now *State, scope tiers.Scope, since tiers.Zxid) []tiers.EventType {
	var data, children bool
	switch {
	case now.Missing && s.Missing:
		return nil
	case now.Missing:
		return []tiers.EventType{tiers.NodeDeleted}
	case s.Missing:
		data, children = true, now.Stat.NumChildren > 0
	case since > 0 && !MovedIn(&s.Stat, &now.Stat) && now.Stat.Czxid > since && OneShot(scope):
		return []tiers.EventType{tiers.NodeDeleted} // and created again
	case since > 0 && now.Exists:
		data, children = now.Stat.Mzxid > since, now.Stat.Pzxid > since
	default:
		data, children = !s.Same(now, tiers.ScopeData), !s.Same(now, tiers.ScopeChildren)
	}
	if scope == tiers.ScopeRecursive {
		data, children = data || children || now.Stat.NumChildren > 0, false
	}
	var missed []tiers.EventType
	switch {
	case !data || scope == tiers.ScopeChildren:
	case s.Missing || !s.Exists && since > 0 && now.Stat.Czxid > since:
		missed = append(missed, tiers.NodeCreated)
	default:
		missed = append(missed, tiers.NodeDataChanged)
	}
	if children && scope != tiers.ScopeData {
		missed = append(missed, tiers.NodeChildrenChanged)
	}
	return missed
}

// MovedIn reports whether now, a Stat of the replicated tree, describes the znode that had the Stat
// old in the eventual tier. Its Czxid is then new although it was not deleted. In that tier, a
// Czxid is 0 or a clock value above any zxid, whereas recreating a znode increases it.
func MovedIn(old, now *tiers.Stat) bool {
	return old.Czxid == 0 || old.Czxid > now.Czxid && old.Ctime == now.Ctime
}
