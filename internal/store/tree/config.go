package tree

import (
	"fmt"

	"github.com/strata-coord/strata/tiers"
)

// Rank is a replicated override of a member's role, set by a reconfiguration. Its values are stored
// in the log and in snapshots and must not change.
type Rank uint8

const (
	RankOwn     Rank = iota // no override: the member has the role that it requests
	RankReplica             // the member is a non-voter, whatever role it requests
	RankRemoved             // the member was removed and may not rejoin
	ranks                   // number of ranks
)

// Standing assigns a rank to the member with the given number.
type Standing struct {
	Member uint32
	Rank   Rank
}

// SetStandings records which members a reconfiguration has demoted to non-voters or removed. It
// deterministically ignores unknown members, and ranks that this release does not know.
func (t *Tree) SetStandings(ss []Standing) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, s := range ss {
		if m, ok := t.members[s.Member]; ok && s.Rank < ranks {
			m.Rank = s.Rank
			t.members[s.Member] = m
		}
	}
	t.rehashCluster()
}

// Configure writes the member list to ConfigPath in a separate commit. As in ZooKeeper, the last
// line holds the configuration version, which is the zxid of that commit.
func (t *Tree) Configure(at int64, servers []byte) {
	t.mu.Lock()
	defer t.mu.Unlock()
	at, zxid := t.clock(at), t.zxid+1
	z := t.znode(ConfigPath)
	was := len(z.data)
	z.data = fmt.Appendf(nil, "%s\nversion=%x", servers, int64(zxid))
	z.version = -1
	z.mzxid, z.mtime = zxid, at
	t.changes.edit(ConfigPath, z)
	t.changes.account(ConfigPath, 0, len(z.data)-was)
	t.changes.event(tiers.NodeDataChanged, ConfigPath, z, zxid)
	t.commit(zxid, Origin{}, nil)
}

// MayConfigure reports whether the ACL of ConfigPath allows caller to reconfigure the cluster. By
// default only the superuser may.
func (t *Tree) MayConfigure(caller []tiers.Identity) bool {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return t.znode(ConfigPath).acl.Allows(tiers.PermWrite, caller)
}
