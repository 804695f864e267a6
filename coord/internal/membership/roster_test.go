package membership

import (
	"testing"

	"github.com/strata-coord/strata/tiers/strong"
)

func TestNumberOfFindsMemberByNameAndIdentity(t *testing.T) {
	a, b := [16]byte{1}, [16]byte{2}
	rs := []strong.Registered{
		{Number: 1, Name: "x", Identity: a}, {Number: 2, Name: "y", Identity: a,
			Rank: strong.RankRemoved},
		{Number: 3, Name: "x", Identity: b, Rank: strong.RankRemoved},
		{Number: 4, Name: "y", Identity: b, Rank: strong.RankRemoved},
	}
	for _, c := range []struct {
		name     string
		identity [16]byte
		want     uint32
	}{{"x", a, 1}, {"x", b, 3}, {"x", [16]byte{}, 1}, {"y", [16]byte{}, 4}, {"x", [16]byte{9},
		0}, {"z", a, 0}} {
		if got := NumberOf(rs, c.name, c.identity); got != c.want {
			t.Errorf("NumberOf(%s, %x) = %d, want %d", c.name, c.identity[:1], got, c.want)
		}
	}
}

func TestNumberOfVotersIsOddOnlyIfNoMemberAwaitsItsVote(t *testing.T) {
	for name, c := range map[string]struct {
		role, wanted Role // of a member beside three voters
		rank         strong.Rank
		want         bool
	}{
		"voter":                   {Voter, Voter, strong.RankOwn, false},
		"replica":                 {Replica, Replica, strong.RankOwn, true},
		"voter that is joining":   {"", Voter, strong.RankOwn, false},
		"voter without its vote":  {Replica, Voter, strong.RankOwn, false},
		"non-voter of any role":   {Replica, "", strong.RankOwn, false},
		"address saved by gossip": {"", "", strong.RankOwn, true},
		"demoted by the operator": {Replica, Voter, strong.RankReplica, true},
		"removed":                 {"", Voter, strong.RankRemoved, true},
	} {
		members := []Peer{{Name: "x", Role: string(c.role), WantedRole: c.wanted}}
		for range 3 {
			members = append(members, Peer{Role: string(Voter)})
		}
		registered := []strong.Registered{{Number: 1, Name: "x", Rank: c.rank}}
		if got := hasOddVoters(members, registered); got != c.want {
			t.Errorf("%s: hasOddVoters = %t, want %t", name, got, c.want)
		}
	}
}
