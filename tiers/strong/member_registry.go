package strong

import (
	"bytes"
	"fmt"
	"slices"
	"time"

	"github.com/strata-coord/strata/internal/format/membernum"
	"github.com/strata-coord/strata/internal/store/tree"
	"github.com/strata-coord/strata/tiers"
)

// Registered describes a member that has been assigned a member number. It may have left the
// cluster since.
type Registered struct {
	Number   uint32
	Name     string
	Identity [16]byte
	Rank     Rank
}

// Registered returns every member that has ever registered, according to the local tree, ordered by
// member number.
func (t *Tier) Registered() (rs []Registered) {
	rs = slices.Grow(rs, t.tree.MemberCount())
	for n, m := range t.tree.Members() {
		rs = append(rs, Registered{Number: n, Name: m.Name, Identity: m.Identity, Rank: m.Rank})
	}
	return rs
}

// Enroll assigns a permanent member number to another member, without waiting for that member to
// request one. It must be called on the leader.
func (t *Tier) Enroll(name string, identity [16]byte) error {
	if err := t.self.assignNumber(name, identity); err != nil {
		return fmt.Errorf("strong: register %s: %w", name, err)
	}
	return nil
}

// SetRank commits a role override, such as a demotion or removal, for the member with the given
// number. It must be called on the leader.
func (t *Tier) SetRank(number uint32, r Rank) error {
	e := &tree.Entry{Standings: []tree.Standing{{Member: number, Rank: r}}}
	if err := t.commit(e); err != nil {
		return fmt.Errorf("strong: set the role of member %d: %w", number, err)
	}
	return nil
}

// Configure publishes the member list in the ZooKeeper configuration znode, /zookeeper/config.
// servers holds the server lines without the version line. Every call commits a new version, even
// if the lines are unchanged. Configure must be called on the leader.
func (t *Tier) Configure(servers []byte) error {
	if err := t.commit(&tree.Entry{Config: servers}); err != nil {
		return fmt.Errorf("strong: publish the membership in /zookeeper/config: %w", err)
	}
	return nil
}

// Configuration reads the ZooKeeper configuration znode from the local tree. It returns the server
// lines without the version line, and the complete znode. The data is empty if the cluster has
// never had a second member.
func (t *Tier) Configuration() (servers []byte, v tiers.View, err error) {
	v, err = t.tree.Read(
		tiers.Query{
			Path: tree.ConfigPath, Want: tiers.WantData,
			Caller: []tiers.Identity{{Scheme: "super"}},
		},
	)
	if i := bytes.LastIndexByte(v.Data, '\n'); i >= 0 {
		servers = v.Data[:i]
	}
	return servers, v, err
}

// MayConfigure reports whether the ACL of the configuration znode allows caller to reconfigure the
// cluster.
func (t *Tier) MayConfigure(caller []tiers.Identity) bool { return t.tree.MayConfigure(caller) }

// SetRemoved marks this member as removed from the cluster, or clears that mark. While it is
// marked, new requests fail immediately with ErrUnavailable, and pending requests fail as if the
// leader had been lost.
func (t *Tier) SetRemoved(removed bool) {
	if was := t.removed.Swap(removed); removed && !was {
		t.timeouts.failOverdue(time.Now())
		t.feeder.End(t.unavailable())
	}
}

// MemberName returns the name of the member with the given number, or false if the local tree has
// no such member. It also accepts the result of [tiers.SessionID.Home], which repeats after 32,767
// members, and then returns the latest member that has it.
func (t *Tier) MemberName(number uint32) (name string, known bool) {
	last := uint64(t.tree.LastMember())
	for n := uint64(number); n != 0 && n <= last; n += membernum.Homes {
		if m, ok := t.tree.Member(uint32(n)); ok && (m.Name != "" || !known) {
			name, known = m.Name, true
		}
	}
	return name, known
}
