package fleet

import (
	"cmp"
	"slices"
	"time"
)

const (
	// shrinkDelay is how long a stopping voter keeps its vote if no instance can succeed it. The
	// other voters may be about to stop too, and the next start would otherwise depend on the disk
	// of the one that stops last.
	shrinkDelay = 8 * time.Second
	// minShrinkMargin and maxShrinkMargin bound the result of shrinkMargin. The minimum allows for a
	// leadership transfer, shutdownWindow and two removals.
	minShrinkMargin, maxShrinkMargin = 1500 * time.Millisecond, 5 * time.Second
)

// Voter is the leader's view of one voting instance.
type Voter struct {
	Name string
	Zone string // empty if unknown
	// Down is set if the voter is unhealthy, and Gone if it has been so for long enough to be
	// replaced. A voter is healthy if it responded to the latest probe and reports no problem.
	Down, Gone bool
	// Faulty is set if the voter is down because of a problem that it reports, such as a full disk.
	// Raft's quorum may still need it.
	Faulty bool
	// Displaced is set if the voter cannot return, because another instance now has its address, or
	// its own instance is up but no longer runs a Raft member.
	Displaced bool
	// Leaves is set if the voter is stopping and waiting for its removal. Late is set once it has
	// waited long enough for the leader to know whether other instances are stopping too.
	Leaves, Late bool
	// Waited is the time since a stopping voter began to stop. Remaining is the time until it exits,
	// with or without its vote.
	Waited, Remaining time.Duration
	// Copying is set if the voter has yet to fetch the records of the eventual tier. It counts
	// toward the quorum, but serves no clients.
	Copying bool
	Leads   bool
}

// Candidate is a healthy non-voting instance that supports the cluster's feature level.
type Candidate struct {
	Name string
	Zone string
	// Settled is set if the instance has been running long enough to be considered stable.
	Settled bool
	// Failed is set if an earlier attempt to make this instance a voter failed.
	Failed bool
}

// View is the complete input for the leader's decisions about voters.
type View struct {
	Want       int // the configured number of voters
	Voters     []Voter
	Candidates []Candidate
	Joining    int // the number of recruited candidates that are not voters yet
	// Survivors is set if some instance may keep running after the stopping voters exit, even if it
	// cannot become a voter now.
	Survivors bool
}

// Step is one change to the set of voters. The zero value means no change.
type Step struct {
	Recruit string // the candidate to recruit as a voter
	Remove  string // the voter to remove
}

// Next returns the next step toward the configured number of voters, spread evenly across zones. If
// a candidate is available, a voter's replacement is added before the voter is removed. Stopping
// voters stay, as long as they can, while all other voters are still copying the eventual tier.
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
	slices.SortStableFunc(gone, func(a, b Voter) int { return boolCompare(a.Faulty, b.Faulty) })
	zones := make(map[string]int) // serving voters by zone
	for _, x := range serving {
		zones[x.Zone]++
	}
	missing := v.Want - len(serving) - v.Joining
	best, found := choose(v.Candidates, zones)
	urgent := slices.DeleteFunc(slices.Clone(leaving), func(x Voter) bool { return !mustRemove(v, x) })
	overdue := slices.DeleteFunc(slices.Clone(leaving), func(x Voter) bool {
		return !x.Late || x.Waited < shrinkDelay
	})
	// An unreachable voter may have just crashed, so removing another could cost the quorum. Until
	// it returns or is replaced, remove a live voter only if that voter is about to exit.
	healthy := all(serving, up) && all(leaving, up)
	switch {
	case len(urgent) > 0 && len(gone) > 0:
		return Step{Remove: gone[0].Name}
	case len(urgent) > 0 && (healthy || canSpareOne(v)):
		return Step{Remove: nextToRemove(urgent).Name}
	case missing > 0 && found:
		return Step{Recruit: best.Name}
	case v.Joining > 0:
		return Step{}
	case len(gone) > 0 && (missing <= 0 || len(overdue) > 0 && slices.ContainsFunc(serving, up)):
		// A failed voter without a replacement is normally kept, because the quorum needs it when
		// it returns. It is removed anyway if it would block other voters from leaving.
		return Step{Remove: gone[0].Name}
	case len(leaving) > 0 && (!healthy || all(serving, copying)):
		return Step{}
	case len(leaving) > 0 && missing <= 0:
		return Step{Remove: nextToRemove(leaving).Name}
	case len(overdue) > 0 && len(serving) > 0:
		return Step{Remove: nextToRemove(overdue).Name}
	case missing < 0:
		return Step{Remove: surplus(serving, zones).Name}
	case missing == 0 && found && best.Settled && best.Zone != "" && zones[""] == 0 &&
		zones[best.Zone]+1 < maxPerZone(zones):
		return Step{Recruit: best.Name} // a later step removes a voter from the fullest zone
	}
	return Step{}
}

// mustRemove reports whether a stopping voter must be removed now, without a replacement. That is
// so if it is about to exit and another voter can keep the cluster running: one that is not
// stopping, or one that can wait longer for a successor that is catching up.
func mustRemove(v *View, x Voter) bool {
	outlasts := func(o Voter) bool {
		return up(o) && (!o.Leaves || v.Joining > 0 && o.Remaining > x.Remaining+maxShrinkMargin)
	}
	return x.Late && x.Remaining < shrinkMargin(x.Waited+x.Remaining) &&
		slices.ContainsFunc(v.Voters, outlasts)
}

// shrinkMargin returns how long before a stopping voter exits the leader removes it without a
// replacement, given the total time that the voter can wait. The margin shortens shrinkDelay only
// as far as needed to leave a quarter of that time for the removal. For example, voters that can
// wait 4 s, 8 s, 13 s and 60 s are removed after 2.5 s, 6 s, 8 s and 55 s at the latest.
func shrinkMargin(total time.Duration) time.Duration {
	return min(max(total-shrinkDelay, total/4, minShrinkMargin), maxShrinkMargin)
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

// hasQuorum reports whether a majority of the voters responds.
func hasQuorum(v *View) bool {
	responding := 0
	for _, x := range v.Voters {
		if !x.Down || x.Faulty {
			responding++
		}
	}
	return 2*responding > len(v.Voters)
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

func copying(x Voter) bool { return up(x) && x.Copying }

// Stays reports whether the stopping voters should exit without being removed from the Raft
// configuration, because no instance remains to replace them. It returns false if the view has no
// voters, which means that the leader has not probed them yet.
func Stays(v *View) bool {
	return len(v.Voters) > 0 && len(v.Candidates) == 0 && v.Joining == 0 && !v.Survivors &&
		all(v.Voters, func(x Voter) bool {
			return x.Gone || x.Displaced || x.Leaves && (x.Late || len(v.Voters) == 1)
		})
}

func all(vs []Voter, is func(Voter) bool) bool {
	return !slices.ContainsFunc(vs, func(x Voter) bool { return !is(x) })
}

// choose selects the next voter from the zone with the fewest voters, preferring candidates that
// have run for a while. Candidates that failed to become a voter before come last.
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

// maxPerZone returns the number of voters in the fullest zone.
func maxPerZone(zones map[string]int) (n int) {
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

// nextToRemove selects one of the leaving voters, choosing the leader only if it is the only one.
func nextToRemove(leaving []Voter) Voter {
	return slices.MaxFunc(leaving, func(a, b Voter) int {
		return cmp.Or(boolCompare(b.Leads, a.Leads), cmp.Compare(a.Name, b.Name))
	})
}
