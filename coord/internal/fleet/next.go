package fleet

import (
	"cmp"
	"slices"
	"time"
)

// shrinkMargin is the time before a stopping voter's deadline at which the leader stops waiting for
// a replacement and shrinks the cluster instead.
const shrinkMargin = 5 * time.Second

// Voter is a member with a vote, as the leader sees it.
type Voter struct {
	Name string
	Zone string // empty: not known
	// Down is set if the voter failed the latest probe, and Gone if it has been down for long
	// enough to be replaced.
	Down, Gone bool
	// Displaced: another instance is where it was, or it runs without its vote: it can't come back.
	Displaced bool
	// Leaves: it is stopping, and waits to be let go. Late: it has waited for a moment, so that
	// others that stop at the same time are known.
	Leaves, Late bool
	// Remaining is the time until a stopping voter exits, with or without its vote.
	Remaining time.Duration
	Leads     bool
}

// Candidate is an instance without a vote.
type Candidate struct {
	Name string
	Zone string
	// Settled: it has been there for a while.
	Settled bool
	// Failed is set if an earlier attempt to make it a voter failed.
	Failed bool
}

// View is all that a leader goes by.
type View struct {
	Want       int // voters
	Voters     []Voter
	Candidates []Candidate
	Coming     int // candidates that were asked, and are not voters yet
	// Survivors is set if an instance that is not stopping may exist, even if it is not a candidate.
	Survivors bool
}

// Step is one change of who votes. The zero value is none.
type Step struct {
	Ask    string // this candidate to take a vote
	Remove string // this voter
}

// Next is the next step towards as many voters as are wanted, spread over the zones. A voter is
// replaced before it is removed, where somebody can take its place.
func Next(v *View) Step {
	var serving, leaving, gone []Voter
	for _, x := range v.Voters {
		switch {
		case x.Displaced:
			return Step{Remove: x.Name}
		case x.Gone:
			gone = append(gone, x)
		case x.Leaves:
			leaving = append(leaving, x)
		default:
			serving = append(serving, x)
		}
	}
	zones := make(map[string]int) // serving voters by zone
	for _, x := range serving {
		zones[x.Zone]++
	}
	missing := v.Want - len(serving) - v.Coming
	best, found := choose(v.Candidates, zones)
	urgent := slices.DeleteFunc(slices.Clone(leaving), func(x Voter) bool { return !mustGo(v, x) })
	// While a voter may have just crashed, live voters are removed only to meet a deadline.
	healthy := all(serving, up) && all(leaving, up)
	switch {
	case len(urgent) > 0 && len(gone) > 0:
		return Step{Remove: gone[0].Name}
	case len(urgent) > 0 && (healthy || canSpareOne(v)):
		return Step{Remove: last(urgent).Name}
	case missing > 0 && found:
		return Step{Ask: best.Name}
	case v.Coming > 0:
		return Step{}
	case len(gone) > 0 && (missing <= 0 || len(leaving) > 0 && slices.ContainsFunc(serving, up)):
		// Without anybody in its place, it is needed when it comes back; but it must not keep
		// others from leaving.
		return Step{Remove: gone[0].Name}
	case len(leaving) > 0 && !healthy:
		return Step{}
	case len(leaving) > 0 && (missing <= 0 || len(serving) > 0 && all(leaving, late)):
		return Step{Remove: last(leaving).Name}
	case missing < 0:
		return Step{Remove: surplus(serving, zones).Name}
	case missing == 0 && found && best.Settled && best.Zone != "" && zones[""] == 0 &&
		zones[best.Zone]+1 < most(zones):
		return Step{Ask: best.Name} // then there is one too many in the fullest zone
	}
	return Step{}
}

// mustGo reports whether a stopping voter is about to exit and another voter can continue without
// it: one that is not stopping, or one that can wait longer for a successor that is catching up.
func mustGo(v *View, x Voter) bool {
	return x.Late && x.Remaining < shrinkMargin && slices.ContainsFunc(v.Voters, func(o Voter) bool {
		return up(o) && (!o.Leaves || v.Coming > 0 && o.Remaining > x.Remaining+shrinkMargin)
	})
}

// canSpareOne reports whether a quorum is reachable after the removal of one reachable voter.
func canSpareOne(v *View) bool {
	reachable := 0
	for _, x := range v.Voters {
		if up(x) {
			reachable++
		}
	}
	return 2*(reachable-1) > len(v.Voters)-1
}

// Successors returns the voters to which the leader may transfer leadership: the reachable voters
// that are not stopping or, if there are none, the one that exits last.
func Successors(v *View) (names []string) {
	var longest Voter
	for _, x := range v.Voters {
		switch {
		case x.Leads || !up(x):
		case !x.Leaves:
			names = append(names, x.Name)
		case x.Remaining > longest.Remaining:
			longest = x
		}
	}
	if len(names) == 0 && longest.Name != "" {
		return []string{longest.Name}
	}
	return names
}

func up(x Voter) bool { return !x.Down && !x.Gone }

// Stays tells whether a voter that stops keeps its vote: nobody is left who could go on. A leader
// that has not looked yet, and has no voters in its view, does not know.
func Stays(v *View) bool {
	return len(v.Voters) > 0 && len(v.Candidates) == 0 && v.Coming == 0 && !v.Survivors &&
		all(v.Voters, func(x Voter) bool {
			return x.Gone || x.Displaced || x.Leaves && (x.Late || len(v.Voters) == 1)
		})
}

func all(vs []Voter, is func(Voter) bool) bool {
	return !slices.ContainsFunc(vs, func(x Voter) bool { return !is(x) })
}

func late(x Voter) bool { return x.Late }

// choose finds the candidate in the zone with the fewest voters; of those, one that is settled.
// Candidates that failed before come last.
func choose(all []Candidate, zones map[string]int) (best Candidate, found bool) {
	if len(all) == 0 {
		return Candidate{}, false
	}
	return slices.MinFunc(all, func(a, b Candidate) int {
		return cmp.Or(
			boolCompare(a.Failed, b.Failed),
			cmp.Compare(zones[a.Zone], zones[b.Zone]), boolCompare(b.Settled, a.Settled),
			cmp.Compare(a.Name, b.Name),
		)
	}), true
}

func boolCompare(a, b bool) int {
	switch {
	case a == b:
		return 0
	case b:
		return -1
	}
	return 1
}

// most is the number of voters in the fullest zone.
func most(zones map[string]int) (n int) {
	for _, in := range zones {
		n = max(n, in)
	}
	return n
}

// surplus selects the voter to remove when there are too many. It prefers one that is down, then a
// follower in the fullest zone.
func surplus(serving []Voter, zones map[string]int) Voter {
	return slices.MaxFunc(serving, func(a, b Voter) int {
		return cmp.Or(
			boolCompare(a.Down, b.Down),
			boolCompare(b.Leads, a.Leads), cmp.Compare(zones[a.Zone], zones[b.Zone]),
			cmp.Compare(a.Name, b.Name),
		)
	})
}

// last returns the leader only if there is nobody else.
func last(leaving []Voter) Voter {
	return slices.MaxFunc(leaving, func(a, b Voter) int {
		return cmp.Or(boolCompare(b.Leads, a.Leads), cmp.Compare(a.Name, b.Name))
	})
}
