package order

import "time"

const (
	// gatherTxns share an entry well enough: more need not be waited for.
	gatherTxns = 64
	// gatherTime is the longest that an entry waits for more while none is in flight.
	gatherTime = time.Millisecond
	// gatherMisses in a row show that callers that wrote together do so no more.
	gatherMisses = 5
)

// groupCommit decides how long an entry waits for txns that usually come together, though nothing
// is in flight. Callers whose txns share an entry go on when it is committed: a lock's last holder
// asks for it again while the next one, which has to look first, gives it back. If the first of
// them had an entry of its own, the others would wait for that one, then for theirs; and an entry
// costs every member about a millisecond of work. It is the queue's, under its lock.
type groupCommit struct {
	lastProposal time.Time // when the last entry went
	// From then until an entry was committed, the last time; less than an entry takes where several
	// are in flight.
	commitLatency time.Duration
	round         int // txns of the last entry, and those that came while it was in flight
	earlierRound  int // of an earlier round, that may come again; 0: none
	misses        int // rounds since then that were smaller
}

// expected returns how many txns will probably come together.
func (g *groupCommit) expected() int { return max(g.round, g.earlierRound) }

// goes notes that an entry with so many txns is proposed.
func (g *groupCommit) proposed(txns int, now time.Time) {
	if e := g.expected(); txns < e && g.misses+1 < gatherMisses {
		g.earlierRound = e
		g.misses++
	} else {
		g.earlierRound, g.misses = 0, 0
	}
	g.round, g.lastProposal = txns, now
}

// missed notes txns that came while an entry was in flight.
func (g *groupCommit) arrivedLate(txns int) { g.round += txns }

// landed notes that the entry in flight is committed.
func (g *groupCommit) committed(now time.Time) { g.commitLatency = now.Sub(g.lastProposal) }

// wait returns how much longer the next entry waits, which has txns since then. That is never more
// than an entry takes.
func (g *groupCommit) wait(txns int, since, now time.Time) time.Duration {
	if txns >= min(g.expected(), gatherTxns) {
		return 0
	}
	return max(0, min(g.commitLatency, gatherTime)-now.Sub(since))
}
