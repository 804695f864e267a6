package fleet

import (
	"cmp"

	"github.com/strata-coord/strata/coord/internal/membership"
)

// The seeds, which are the instances at the Join addresses, choose the voters of a fleet's first
// cluster by single-decree Paxos. A proposer first has the seeds promise to reject lower ballots
// and report what they have accepted. It then has them accept the latest of those values, or its
// own choice if there is none. At most one set of voters is thus chosen despite failures, and
// another seed can continue an interrupted proposal.
//
// Both phases require every seed instead of a majority, because DNS can give two proposers
// different sets of seeds. Their majorities need not intersect, but one common seed suffices.

// Ballot is the number of a Paxos proposal. No two proposals have the same ballot.
type Ballot struct {
	Round uint64 `json:"round"`
	By    string `json:"by"`
}

// Before reports whether b is lower than o.
func (b Ballot) Before(o Ballot) bool {
	return cmp.Or(cmp.Compare(b.Round, o.Round), cmp.Compare(b.By, o.By)) < 0
}

// Founder is one of the first voters of a cluster.
type Founder = membership.Founder

// Acceptor is the Paxos state with which an instance takes part in choosing the first voters. A
// change must be durable before the instance responds.
type Acceptor struct {
	Promised Ballot `json:"promised"`
	// Accepted is the ballot in which this acceptor accepted Founders as the first voters, or zero.
	Accepted Ballot    `json:"taken"`
	Founders []Founder `json:"founders,omitempty"`
}

// Promise handles a Paxos prepare request. It returns false if the acceptor has promised a higher
// ballot.
func (a *Acceptor) Promise(b Ballot) bool {
	if b.Before(a.Promised) {
		return false
	}
	a.Promised = b
	return true
}

// Accept handles a Paxos accept request. It returns false if the acceptor has promised a higher
// ballot.
func (a *Acceptor) Accept(b Ballot, founders []Founder) bool {
	if !a.Promise(b) {
		return false
	}
	a.Accepted, a.Founders = b, founders
	return true
}

// lastAccepted returns the Founders of the highest ballot that any of the acceptors has accepted.
// Paxos may already have chosen them, so the proposer must adopt them. If the result is nil, it is
// free to choose.
func lastAccepted(promised []Acceptor) (founders []Founder) {
	var last Ballot
	for _, a := range promised {
		if last.Before(a.Accepted) {
			last, founders = a.Accepted, a.Founders
		}
	}
	return founders
}
