package tree

import (
	"slices"
	"time"

	"github.com/strata-coord/strata/tiers"
)

// session is a live session at one moment. It is not changed once it is in the tree, but for owned.
type session struct {
	timeout time.Duration
	host    Origin
	since   tiers.Zxid
	// owned are the paths of its ephemerals. They follow from the znodes, and are those of now, not
	// of this moment. Guarded by Tree.mu.
	owned map[string]struct{}
}

func (s *session) info(id tiers.SessionID) SessionInfo {
	return SessionInfo{
		ID: id, Timeout: s.timeout, Host: s.host, Since: s.since, Ephemerals: len(s.owned),
	}
}

// sessions has the live sessions, the ids of those that have ended, and the ephemerals of both. It
// is a part of content, and guarded by Tree.mu like that.
type sessions struct {
	live  *table[tiers.SessionID, *session]
	ended *endedSet
	// left are the paths of the ephemerals that ended sessions have left behind: see Tree.Ending.
	// They follow from the znodes.
	leftovers map[tiers.SessionID]map[string]struct{}
}

func newSessions() sessions {
	return sessions{
		live:      newTable[tiers.SessionID, *session](hashNumber),
		ended:     newEndedSet(),
		leftovers: make(map[tiers.SessionID]map[string]struct{}),
	}
}

// get returns a live session; nil: it is none.
func (s *sessions) get(id tiers.SessionID) *session {
	x, _ := s.live.get(id)
	return x
}

// put makes x the session of that id (nil: none) and returns the one before.
func (s *sessions) put(id tiers.SessionID, x *session) (old *session) {
	if x == nil {
		old, _ = s.live.remove(id)
	} else {
		old, _ = s.live.put(id, x)
	}
	return old
}

// ids are the live sessions, in order.
func (s *sessions) ids() (ids []tiers.SessionID) {
	s.live.each(func(id tiers.SessionID, _ *session) bool {
		ids = append(ids, id)
		return true
	})
	slices.Sort(ids)
	return ids
}

// owned are the paths of a session's ephemerals, also of what it has left behind; nil: it has none.
func (s *sessions) owned(id tiers.SessionID) map[string]struct{} {
	if x := s.get(id); x != nil {
		return x.owned
	}
	return s.leftovers[id]
}

// own gives an ephemeral to its owner; false: it has none. At FirstLevel, the owner must be live.
func (s *sessions) own(path string, p packed, level Level) bool {
	owner := p.owner()
	paths := s.owned(owner)
	if paths == nil {
		if level == FirstLevel || !s.ended.has(owner) {
			return false
		}
		paths = make(map[string]struct{})
		s.leftovers[owner] = paths
	}
	paths[path] = struct{}{}
	return true
}

// disown undoes own.
func (s *sessions) disown(path string, p packed) {
	owner := p.owner()
	paths := s.owned(owner)
	if delete(paths, path); len(paths) == 0 {
		delete(s.leftovers, owner)
	}
}
