package tree

import "github.com/strata-coord/strata/tiers"

// ScanSessions is like EachSession, but holds the read lock for only one shard of the table at a
// time, so that commits continue. It visits each session that is live throughout exactly once.
func (t *Tree) ScanSessions(f func(SessionInfo)) {
	for i := range shards {
		t.mu.RLock()
		t.sessions.live.eachInShard(i, func(id tiers.SessionID, s *session) { f(s.info(id)) })
		t.mu.RUnlock()
	}
}
