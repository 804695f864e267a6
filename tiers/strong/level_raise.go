package strong

import (
	"time"

	"github.com/hashicorp/raft"
)

// A cluster of an earlier release can be below OldestLevel. The first leader of this release raises
// it with the first entry of its term. Until then the leader proposes nothing else, because the
// tree would apply such an entry with the rules of the lower level, which authorize fewer writes.
// For the same reason, a member forwards no write meanwhile: its leader may run an earlier release,
// which expects the member to have authorized the write.

// awaitOldestLevel waits until the cluster has reached OldestLevel. If it fails, the caller must not
// propose its entry. It returns the errors with which Raft refuses an entry.
func (e *engine) awaitOldestLevel() error {
	if e.level() >= OldestLevel {
		return nil
	}
	timeout := time.After(e.cfg.Patience)
	for {
		changed := e.lead.changed()
		switch {
		case e.level() >= OldestLevel:
			return nil
		case !e.isLeader():
			return raft.ErrNotLeader
		}
		select {
		case <-changed:
		case <-e.ended:
			return raft.ErrRaftShutdown
		case <-timeout:
			return raft.ErrEnqueueTimeout
		}
	}
}
