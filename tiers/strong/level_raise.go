package strong

import (
	"context"
	"time"

	"github.com/hashicorp/raft"

	"github.com/strata-coord/strata/internal/retry"
)

// A cluster of an earlier release can be below OldestLevel. The first leader of this release raises
// it with the first entry of its term, once Config.CheckRaise allows that. Until then the leader
// proposes nothing else, because the tree would apply such an entry with the rules of the lower
// level, which authorize fewer writes. For the same reason, a member forwards no write meanwhile:
// its leader may run an earlier release, which expects the member to have authorized the write.

// awaitRaiseCheck reports whether this leader may start its term. It returns false if the member
// has lost its leadership or has halted, or if ctx is canceled.
func (ts *terms) awaitRaiseCheck(ctx context.Context) bool {
	for ts.cfg.CheckRaise != nil && max(ts.level(), Level(ts.firstLevel.Load())) < OldestLevel {
		ok, err := ts.cfg.CheckRaise(ctx, ts.voterAddresses())
		switch {
		case err != nil:
			ts.disk.Spoil(err, "restart it afterwards")
			return false
		case ok:
			return true
		case retry.Sleep(ctx, ts.cfg.Heartbeat) != nil, !ts.isLeader():
			return false
		}
	}
	return true
}

// voterAddresses returns the addresses of the other voters, by name.
func (e *engine) voterAddresses() map[string]string {
	others, _ := e.voters()
	addrs := make(map[string]string)
	for _, name := range others {
		addrs[name], _ = e.address(name) // a voter without an address counts as unreachable
	}
	return addrs
}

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
