package tree

import (
	"slices"

	"github.com/strata-coord/strata/tiers"
)

// callbacks holds the session and quota callbacks of the tree's owner, and the notifications that
// are pending for them. Only the apply goroutine uses it.
type callbacks struct {
	onEnd       []func(tiers.SessionID) // all callbacks are registered before the first Apply
	onMove      []func(SessionInfo)
	onExcess    []func(Excess)
	onTerminate []func(tiers.SessionID)

	ended      []tiers.SessionID
	moved      []SessionInfo
	excess     []Excess
	terminated []tiers.SessionID
}

// flush delivers the pending quota and session notifications. It must be called without Tree.mu
// held, because the callbacks may read the tree.
func (r *callbacks) flush() {
	if len(r.moved)+len(r.ended)+len(r.excess)+len(r.terminated) == 0 {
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
	for _, id := range r.terminated {
		for _, f := range r.onTerminate {
			f(id)
		}
	}
	for _, id := range r.ended {
		for _, f := range r.onEnd {
			f(id)
		}
	}
	r.moved, r.ended, r.excess, r.terminated = nil, nil, nil, nil
}

// drop discards the pending notifications.
func (r *callbacks) drop() {
	r.ended, r.moved, r.excess = r.ended[:0], r.moved[:0], r.excess[:0]
}

// addSessionDiff queues notifications for the sessions that ended, were opened, moved to another
// member or became terminating when one state of the tree replaced another.
func (r *callbacks) addSessionDiff(old, now *content) {
	for id := range old.sessions.live.each {
		if now.sessions.get(id) == nil {
			r.ended = append(r.ended, id)
		}
	}
	for id, s := range now.sessions.live.each {
		was := old.sessions.get(id)
		if was == nil || was.since != s.since {
			r.moved = append(r.moved, s.info(id))
		}
		if s.terminating && (was == nil || !was.terminating) {
			r.terminated = append(r.terminated, id)
		}
	}
	slices.Sort(r.ended)
}
