package tree

import (
	"slices"
	"time"

	"github.com/strata-coord/strata/tiers"
)

// session is the state of a live session. Once it is in the tree, it is immutable except for owned.
type session struct {
	timeout time.Duration
	host    Origin
	since   tiers.Zxid
	claim   claim // zero below Level3
	// terminating is set if an administrator has ended the session; see Tree.Terminate.
	terminating bool
	// owned holds the paths of the session's ephemeral znodes. It is derived from the znodes and
	// always reflects the current state, even when reached through a snapshot. It is guarded by
	// Tree.mu.
	owned map[string]struct{}
}

// claim records the connection that last registered a session. It is zero for the connection that
// opened the session, which supersedes no other.
type claim struct {
	connection uint64     // see sideband.Connection
	since      tiers.Zxid // zxid of that connection's first registration
}

func (s *session) info(id tiers.SessionID) SessionInfo {
	return SessionInfo{
		ID: id, Timeout: s.timeout, Host: s.host, Since: s.since, Ephemerals: len(s.owned),
		Connection: s.claim.connection, Terminating: s.terminating,
	}
}

// sessions holds the live sessions, the IDs of ended sessions, and the ephemeral znodes of both. It
// is part of content and guarded by Tree.mu.
type sessions struct {
	live  *table[tiers.SessionID, *session]
	ended *endedSet
	sum   uint64 // sum of the hashes of the live sessions; see content.checksum
	// leftovers holds the paths of ephemeral znodes that ended sessions still own (see
	// Tree.Ending). It is derived from the znodes.
	leftovers map[tiers.SessionID]map[string]struct{}
}

func newSessions() sessions {
	return sessions{
		live:      newTable[tiers.SessionID, *session](hashNumber),
		ended:     newEndedSet(),
		leftovers: make(map[tiers.SessionID]map[string]struct{}),
	}
}

// get returns the live session with the given ID, or nil.
func (s *sessions) get(id tiers.SessionID) *session {
	x, _ := s.live.get(id)
	return x
}

// put stores x under id, or removes the session if x is nil. It returns the previous session.
func (s *sessions) put(id tiers.SessionID, x *session) (old *session) {
	if x == nil {
		old, _ = s.live.remove(id)
	} else {
		old, _ = s.live.put(id, x)
	}
	s.sum += x.hash(id) - old.hash(id)
	return old
}

// ids returns the IDs of the live sessions in ascending order.
func (s *sessions) ids() (ids []tiers.SessionID) {
	for id := range s.live.each {
		ids = append(ids, id)
	}
	slices.Sort(ids)
	return ids
}

// owned returns the paths of a session's ephemeral znodes. For an ended session, these are the
// znodes that still await deletion. It returns nil if there are none of those or the session is
// unknown.
func (s *sessions) owned(id tiers.SessionID) map[string]struct{} {
	if x := s.get(id); x != nil {
		return x.owned
	}
	return s.leftovers[id]
}

// own adds an ephemeral znode to its owner's set, and returns false if the owner is unknown. At
// FirstLevel, the owner must be live.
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

// disown removes an ephemeral znode from its owner's set.
func (s *sessions) disown(path string, p packed) {
	owner := p.owner()
	paths := s.owned(owner)
	delete(paths, path)
	if len(paths) == 0 {
		delete(s.leftovers, owner)
	}
}
