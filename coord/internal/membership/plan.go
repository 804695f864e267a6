package membership

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/strata-coord/strata/coord/ensemble"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/strong"
)

// Seat describes a member's current role in the Raft configuration, and the role that a
// reconfiguration gives it.
type Seat struct {
	Name  string
	Addr  string
	Rank  strong.Rank
	Votes bool // it is a voter now

	number   uint32 // 0 if it is not registered yet
	identity [16]byte
	inConfig bool // the Raft configuration lists it
	wantVote bool // it is to be a voter
	explicit bool // the request specifies its role
}

// plan is the target state of a reconfiguration.
type plan struct {
	stay  []Seat // the resulting members, including new ones
	leave []Seat
}

// voters returns the names of the resulting voters.
func (p *plan) voters() (names []string) {
	for _, s := range p.stay {
		if s.wantVote {
			names = append(names, s.Name)
		}
	}
	return names
}

// prober returns those of the named members that respond.
type prober func(names []string) map[string]bool

// checkQuorum returns tiers.ErrNewConfigNoQuorum unless a majority of the resulting voters respond.
// Voters that are being added count as reachable, because planning has just found them alive.
func (p *plan) checkQuorum(probe prober) error {
	var known []string
	for _, s := range p.stay {
		if s.wantVote && s.inConfig {
			known = append(known, s.Name)
		}
	}
	voters := len(p.voters())
	if there := len(probe(known)) + voters - len(known); 2*there <= voters {
		return fmt.Errorf("%w: cannot reconfigure the cluster: only %d of %d voters respond",
			tiers.ErrNewConfigNoQuorum, there, voters)
	}
	return nil
}

// additions returns the members that join, or whose requested role is not a demotion.
func (p *plan) additions() (seats []Seat) {
	for _, s := range p.stay {
		if !s.inConfig || s.explicit && (s.wantVote || !s.Votes) {
			seats = append(seats, s)
		}
	}
	return seats
}

// afterAdditions returns the plan as it stands once all its members are in the Raft configuration.
func (p *plan) afterAdditions() *plan {
	stay := slices.Clone(p.stay)
	for i := range stay {
		stay[i].inConfig = true
	}
	return &plan{stay: stay, leave: p.leave}
}

// departures returns the members to demote (with explicit set) or remove, in the order that
// preserves the quorum longest: unreachable members, then reachable ones, then the leader self.
func (p *plan) departures(self string, probe prober) (seats []Seat) {
	var names []string
	for i, s := range slices.Concat(p.stay, p.leave) {
		if stays := i < len(p.stay); s.inConfig && (!stays || s.Votes && !s.wantVote) {
			s.wantVote, s.explicit = false, stays
			seats, names = append(seats, s), append(names, s.Name)
		}
	}
	reachable := probe(names)
	order := func(s Seat) int {
		switch {
		case s.Name == self:
			return 2
		case reachable[s.Name]:
			return 1
		}
		return 0
	}
	slices.SortStableFunc(seats, func(a, b Seat) int { return order(a) - order(b) })
	return seats
}

// unfinishedPlan returns the removals and demotions that the registry records but the Raft
// configuration does not reflect. It returns nil if there are none, or if no voter would remain.
func unfinishedPlan(seats []Seat) *plan {
	p, demotes := new(plan), false
	for _, s := range seats {
		if s.Rank == strong.RankRemoved {
			p.leave = append(p.leave, s)
			continue
		}
		if s.Rank == strong.RankReplica && s.Votes {
			s.wantVote, demotes = false, true
		}
		p.stay = append(p.stay, s)
	}
	if !demotes && len(p.leave) == 0 || len(p.voters()) == 0 {
		return nil
	}
	return p
}

// planner turns a reconfiguration request into a plan.
type planner struct {
	seats      []Seat // the Raft configuration, with wantVote equal to Votes
	registered []strong.Registered
	ids        map[uint32]int64 // see ServerIDs
	// find locates a running member that is not in the Raft configuration. It uses the given
	// registry entry if the request names a known server ID, and otherwise the addresses in s.
	find func(s ensemble.Server, before *strong.Registered) (Seat, error)
}

// hasID reports whether the member with the given number has the server ID id.
func (g *planner) hasID(number uint32, id int64) bool { return number != 0 && g.ids[number] == id }

// draft computes the members that result from the reconfiguration request r. It returns
// tiers.ErrBadArguments, or the error from locating a new member.
func (g *planner) draft(r *tiers.Reconfig) (*plan, error) {
	want := make(map[string]Seat) // by name
	text := r.Members
	if !r.Whole {
		text = r.Joining
		for _, s := range g.seats {
			want[s.Name] = s
		}
		for id := range strings.SplitSeq(r.Leaving, ",") {
			if strings.TrimSpace(id) == "" {
				continue
			}
			number, err := ensemble.ParseID(id)
			if err != nil {
				return nil, fmt.Errorf("%w: invalid list of leaving servers: %w",
					tiers.ErrBadArguments, err)
			}
			for _, s := range g.seats {
				if g.hasID(s.number, number) {
					delete(want, s.Name)
				}
			}
		}
	}

	// Additions follow removals, so a server that is in both lists stays.
	specs, err := ensemble.ParseList(text)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", tiers.ErrBadArguments, err)
	}
	for _, spec := range specs {
		if !r.Whole && spec.Client == "" {
			return nil, fmt.Errorf("%w: server.%d: three ports are required, as in HOST:PORT:PORT:ROLE;HOST:PORT", tiers.ErrBadArguments, spec.ID)
		}
		s, err := g.resolve(spec, want)
		if err != nil {
			return nil, err
		}
		s.wantVote, s.explicit = !spec.Observer, true
		want[s.Name] = s
	}

	p := &plan{stay: slices.Collect(maps.Values(want))}
	for _, s := range g.seats {
		if _, stays := want[s.Name]; !stays {
			p.leave = append(p.leave, s)
		}
	}
	slices.SortFunc(p.stay, func(a, b Seat) int { return strings.Compare(a.Name, b.Name) })
	if n := len(p.voters()); n < 2 {
		return nil, fmt.Errorf("%w: the new configuration has %d participants: at least two are needed", tiers.ErrBadArguments, n)
	}
	return p, nil
}

// resolve returns the member that a server line of a reconfiguration refers to: by server ID if
// that is registered, and otherwise by address.
func (g *planner) resolve(spec ensemble.Server, want map[string]Seat) (Seat, error) {
	at := func(s Seat) bool {
		return slices.ContainsFunc(spec.Peers,
			func(p ensemble.Peer) bool { return p.Addr() == s.Addr })
	}
	for _, s := range want {
		if at(s) && !g.hasID(s.number, spec.ID) && slices.ContainsFunc(g.registered,
			func(r strong.Registered) bool { return g.hasID(r.Number, spec.ID) }) {
			return Seat{}, fmt.Errorf("%w: server.%d: the member at %s is server.%d",
				tiers.ErrBadArguments, spec.ID, s.Addr, g.ids[s.number])
		}
	}

	for _, s := range g.seats {
		if g.hasID(s.number, spec.ID) {
			return s, nil
		}
	}
	var before *strong.Registered
	for i := range g.registered {
		if g.hasID(g.registered[i].Number, spec.ID) {
			before = &g.registered[i]
		}
	}
	if before == nil { // ignore an unknown number: the cluster assigns numbers
		for _, s := range g.seats {
			if at(s) {
				return s, nil
			}
		}
	}

	s, err := g.find(spec, before)
	if err != nil {
		return Seat{}, err
	}
	for _, r := range g.registered {
		if r.Name == s.Name && r.Identity == s.identity {
			s.number, s.Rank = r.Number, r.Rank
		}
	}
	for _, o := range g.seats {
		switch {
		case o.Name == s.Name && o.identity == s.identity:
			return o, nil // its address has changed
		case o.Name == s.Name:
			return Seat{}, fmt.Errorf("%w: server.%d: the cluster already has a member named %q",
				tiers.ErrBadArguments, spec.ID, s.Name)
		}
	}
	return s, nil
}
