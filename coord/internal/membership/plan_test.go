package membership

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/strata-coord/strata/coord/ensemble"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/strong"
)

// seatsOf parses a Raft configuration such as "a b~ c!". Members are numbered from 1. The suffix ~
// marks a non-voter; - and ! mark a member that the registry records as demoted or removed.
func seatsOf(text string) (seats []Seat) {
	for i, word := range strings.Fields(text) {
		votes := !strings.Contains(word, "~")
		s := Seat{
			Name: word[:1], Addr: word[:1] + ":2888", Votes: votes, wantVote: votes,
			number: uint32(i + 1), identity: [16]byte{word[0]}, inConfig: true,
		}
		switch {
		case strings.Contains(word, "-"):
			s.Rank = strong.RankReplica
		case strings.Contains(word, "!"):
			s.Rank = strong.RankRemoved
		}
		seats = append(seats, s)
	}
	return seats
}

// allBut returns a prober to which all members respond, except those whose names are in down.
func allBut(down string) prober {
	return func(names []string) map[string]bool {
		reachable := make(map[string]bool)
		for _, name := range names {
			if !strings.Contains(down, name) {
				reachable[name] = true
			}
		}
		return reachable
	}
}

// stepsOf formats the steps by which the leader "a" executes p.
func stepsOf(p *plan, down string) string {
	var steps []string
	for _, s := range p.additions() {
		role := Replica
		if s.wantVote {
			role = Voter
		}
		steps = append(steps, fmt.Sprint(role, " ", s.Name))
	}
	for _, s := range p.departures("a", allBut(down)) {
		step := "remove "
		if s.explicit {
			step = "demote "
		}
		steps = append(steps, step+s.Name)
	}
	return strings.Join(steps, ", ")
}

// plannerOf returns a planner that finds an empty member, named after its host, at any address.
func plannerOf(seats string) *planner {
	g := &planner{seats: seatsOf(seats)}
	for _, s := range g.seats {
		g.registered = append(g.registered,
			strong.Registered{Number: s.number, Name: s.Name, Identity: s.identity})
	}
	g.ids = ServerIDs(g.registered)
	g.find = func(s ensemble.Server, _ *strong.Registered) (Seat, error) {
		addr := s.Peers[0].Addr()
		return Seat{Name: addr[:1], Addr: addr, identity: [16]byte{0xff}}, nil
	}
	return g
}

func TestReconfigRequestIsPlannedAsMemberChangesOrRejected(t *testing.T) {
	voter := func(id int, host string) string {
		return fmt.Sprintf("server.%d=%s:2888:3888:participant;2181", id, host)
	}
	observer := func(id int, host string) string {
		return fmt.Sprintf("server.%d=%s:2888:3888:observer;2181", id, host)
	}
	type request = tiers.Reconfig
	for _, c := range []struct {
		desc, seats, down string
		request           request
		want              string
		wantErr           error
	}{
		{"add a voter", "a b c", "", request{Joining: voter(4, "d")}, "voter d", nil},
		{"add an observer", "a b c", "", request{Joining: observer(4, "d")}, "replica d", nil},
		{"promote", "a b c~", "", request{Joining: voter(3, "c")}, "voter c", nil},
		{"demote", "a b c", "", request{Joining: observer(3, "c")}, "demote c", nil},
		{"an unknown ID matches by address", "a b c", "",
			request{Joining: observer(9, "c")}, "demote c", nil},
		{"an observer is left alone", "a b c d~", "", request{Leaving: "2"}, "remove b", nil},
		{"an unknown leaving ID is ignored", "a b c", "", request{Leaving: "9"}, "", nil},
		{"additions precede removals", "a b c", "",
			request{Joining: voter(4, "d"), Leaving: "2"}, "voter d, remove b", nil},
		{"unreachable members leave first, and the leader last", "a b c d e", "c",
			request{Leaving: "1,2,3"}, "remove c, remove b, remove a", nil},
		{"a whole configuration removes unlisted members", "a b c", "",
			request{Whole: true, Members: voter(1, "a") + "," + voter(2, "b")},
			"voter a, voter b, remove c", nil},
		{"a new voter counts toward the quorum", "a b c", "c",
			request{Joining: voter(4, "d"), Leaving: "2"}, "voter d, remove b", nil},

		{"half of the voters are no quorum", "a b c", "c",
			request{Leaving: "2"}, "", tiers.ErrNewConfigNoQuorum},
		{"observers do not count toward the quorum", "a b c d~ e~", "c",
			request{Leaving: "2"}, "", tiers.ErrNewConfigNoQuorum},
		{"one voter is too few", "a b c~", "", request{Leaving: "2"}, "", tiers.ErrBadArguments},
		{"malformed leaving ID", "a b c", "", request{Leaving: "x"}, "", tiers.ErrBadArguments},
		{"no client port", "a b c", "",
			request{Joining: "server.4=d:2888:3888"}, "", tiers.ErrBadArguments},
		{"ID and address of different members", "a b c", "",
			request{Joining: voter(2, "c")}, "", tiers.ErrBadArguments},
		{"a new member has an existing name", "a b c", "",
			request{Joining: voter(4, "c2")}, "", tiers.ErrBadArguments},
	} {
		p, err := plannerOf(c.seats).draft(&c.request)
		if err == nil {
			err = p.checkQuorum(allBut(c.down))
		}
		got := ""
		if err == nil {
			got = stepsOf(p, c.down)
		}
		if got != c.want || !errors.Is(err, c.wantErr) {
			t.Errorf("%s: plan = %q, %v, want %q, %v", c.desc, got, err, c.want, c.wantErr)
		}
	}
}

func TestNewLeaderResumesUnfinishedChanges(t *testing.T) {
	for seats, want := range map[string]string{
		"a b c~":     "",
		"a b c~-":    "", // the demotion is complete
		"a b c-":     "demote c",
		"a b c~!":    "remove c",
		"a! b c- d!": "demote c, remove d, remove a",
		"a! b- c~":   "", // no voter would remain
	} {
		p, got := unfinishedPlan(seatsOf(seats)), ""
		if p != nil {
			got = stepsOf(p, "")
		}
		if got != want || (p == nil) != (want == "") {
			t.Errorf("unfinishedPlan(%s) = %q (nil: %v), want %q", seats, got, p == nil, want)
		}
	}
}

func TestMemberChangeIsValidated(t *testing.T) {
	for _, c := range []struct {
		seats, down string
		change      MemberChange // of member b
		force       bool
		wantErr     string
	}{
		{"a b c", "b", RemoveMember, false, ""},
		{"a b c", "", RemoveMember, false, "b is alive"},
		{"a b c", "", RemoveMember, true, ""},
		{"a b c", "", LeaveCluster, false, ""},
		{"a b c", "", DemoteMember, false, ""},
		{"a b~", "", PromoteMember, false, ""},
		{"a~ b", "", PromoteMember, false, ""},
		{"a~ b", "b", RemoveMember, true, "last voter"},
		{"a~ b", "", DemoteMember, true, "last voter"},
		{"b", "", LeaveCluster, false, "last voter"},
		{"a c", "", RemoveMember, true, "the members are a, c"},
		{"a b c", "", "restart", false, "unknown membership change"},
	} {
		desc := fmt.Sprintf("%s b (force: %v) in %q", c.change, c.force, c.seats)
		request := ChangeRequest{Name: "b", Change: c.change, Force: c.force}
		_, _, err := request.check(seatsOf(c.seats), allBut(c.down))
		checkError(t, desc, err, c.wantErr)
	}

	request := ChangeRequest{Name: "b", Change: LeaveCluster}
	s, voters, err := request.check(seatsOf("a b c~ d"), allBut(""))
	if want := []string{"a", "d"}; s.Name != "b" || !slices.Equal(voters, want) || err != nil {
		t.Errorf("check = %q, %v, %v, want member b and the voters %v", s.Name, voters, err, want)
	}
}

// The member's number and rank come from the registry only if its data directory is the same.
func TestRemovedMemberIsRecognizedByNameAndIdentity(t *testing.T) {
	for name, c := range map[string]struct {
		found Seat
		want  uint32
	}{
		"the same member":      {Seat{Name: "d", identity: [16]byte{'d'}}, 4},
		"an emptied directory": {Seat{Name: "d", identity: [16]byte{'x'}}, 0},
		"another name":         {Seat{Name: "e", identity: [16]byte{'d'}}, 0},
	} {
		g := plannerOf("a b c d")
		g.seats = g.seats[:3]
		g.find = func(_ ensemble.Server, before *strong.Registered) (Seat, error) {
			if before == nil || before.Name != "d" {
				t.Errorf("%s: registry entry of server.4 = %+v, want member d", name, before)
			}
			return c.found, nil
		}
		if s, err := g.resolve(ensemble.Server{ID: 4}, nil); err != nil || s.number != c.want {
			t.Errorf("%s: resolve = %+v, %v; want the number %d", name, s, err, c.want)
		}
	}
}
