package tree

import (
	"slices"

	"github.com/strata-coord/strata/tiers"
)

// reports is what the tree's owner is told of besides events, and how. Owned by the applier.
type callbacks struct {
	onEnd    []func(tiers.SessionID) // as the others, set before the first Apply
	onMove   []func(SessionInfo)
	onExcess []func(Excess)

	ended  []tiers.SessionID
	moved  []SessionInfo
	excess []Excess
}

// tell reports the sessions that ended or moved, and excesses. Called without Tree.mu, as the
// functions may read the tree.
func (r *callbacks) flush() {
	if len(r.moved)+len(r.ended)+len(r.excess) == 0 {
		return
	}
	for _, x := range r.excess {
		for _, f := range r.onExcess {
			f(x)
		}
	}
	for _, info := range r.moved {
		for _, f := range r.onMove {
			f(info)
		}
	}
	for _, id := range r.ended {
		for _, f := range r.onEnd {
			f(id)
		}
	}
	r.moved, r.ended, r.excess = nil, nil, nil
}

// drop forgets what was not told yet.
func (r *callbacks) drop() {
	r.ended, r.moved, r.excess = r.ended[:0], r.moved[:0], r.excess[:0]
}

// missed adds the sessions that ended, came or moved between two states.
func (r *callbacks) addSessionDiff(old, now *content) {
	old.sessions.live.each(func(id tiers.SessionID, _ *session) bool {
		if now.sessions.get(id) == nil {
			r.ended = append(r.ended, id)
		}
		return true
	})
	now.sessions.live.each(func(id tiers.SessionID, s *session) bool {
		if was := old.sessions.get(id); was == nil || was.since != s.since {
			r.moved = append(r.moved, s.info(id))
		}
		return true
	})
	slices.Sort(r.ended)
}
