package order

import "time"

const (
	// gatherTime is the longest that an entry waits for more transactions while no entry is in
	// flight.
	gatherTime = time.Millisecond
	// gatherMisses is how many consecutive log entries must be smaller than expected before the
	// leader lowers the number of transactions that it waits for when batching.
	gatherMisses = 5
	// mergeTxns is the number of transactions per commit from which fewer entries matter more than
	// the latency of one.
	mergeTxns = 2 * busyTxns
	// On a disk-bound leader, diskMergeTxns replaces mergeTxns, and the wait may take half a commit.
	diskMergeTxns = 8
	// Two groups need a few such waits to merge. If mergeAttempts more fail than succeed, the clients
	// evidently do not wait for their previous writes, so mergeRest entries do without a wait.
	mergeAttempts, mergeRest = 4, 40
)

// groupCommit decides how long to delay an entry, while none is in flight, for transactions that
// usually arrive together. Clients whose transactions shared an entry resume together when it
// commits, and tend to write again at nearly the same time, as the contenders for a lock do. If the
// first of them got its own entry, the others would wait for two commits, and each entry costs
// every member about a millisecond of CPU time. It is guarded by Queue.mu.
type groupCommit struct {
	lastProposal time.Time // when the last entry was proposed
	// commitLatency is the most recent time from a proposal to the next commit. It underestimates
	// the latency of an entry when several are in flight.
	commitLatency time.Duration
	round         int // transactions in the last entry, plus those that arrived during it
	earlierRound  int // an earlier, larger number of transactions that may recur; 0 if none
	misses        int // number of smaller entries since then

	mergingForDisk bool // the next entry has waited because the leader is disk-bound
	failedMerges   int  // such waits that gathered much less than round, minus the others
	rest           int  // the number of entries until the next such wait
}

// expected returns how many transactions are likely to arrive together.
func (g *groupCommit) expected() int { return max(g.round, g.earlierRound) }

// proposed updates the estimate of how many transactions arrive together, given the number in the
// log entry that is being proposed.
func (g *groupCommit) proposed(txns int, now time.Time) {
	g.rest = max(0, g.rest-1)
	switch {
	case !g.mergingForDisk:
	case txns >= g.round*3/4:
		g.failedMerges = max(0, g.failedMerges-1)
	default:
		g.failedMerges++
	}
	if g.failedMerges == mergeAttempts {
		g.failedMerges, g.rest = 0, mergeRest
	}
	g.mergingForDisk = false
	if e := g.expected(); txns < e && g.misses+1 < gatherMisses {
		g.earlierRound = e
		g.misses++
	} else {
		g.earlierRound, g.misses = 0, 0
	}
	g.round, g.lastProposal = txns, now
}

// arrivedLate counts transactions that just missed the log entry in flight, so that the leader
// expects a larger batch next time.
func (g *groupCommit) arrivedLate(txns int) { g.round += txns }

// committed measures the commit latency of the last proposed log entry, which limits how long the
// next one may be delayed.
func (g *groupCommit) committed(now time.Time) { g.commitLatency = now.Sub(g.lastProposal) }

// wait returns how much longer to delay the next log entry so that more transactions can join it,
// given how many it has and when the oldest arrived. The delay after the previous commit never
// exceeds the commit latency.
func (g *groupCommit) wait(txns int, since, now time.Time, diskBound bool) time.Duration {
	if txns >= g.expected() {
		return 0
	}
	limit := min(g.commitLatency, gatherTime)
	g.mergingForDisk = diskBound && g.round >= diskMergeTxns && g.rest == 0 && txns < g.round
	if g.mergingForDisk {
		limit = max(limit, min(g.commitLatency/2, busyHoldTime))
	}
	// Under heavy load, wait for the clients of the previous entry even if other transactions have
	// been waiting since before it committed. The clients would otherwise form two groups that
	// take turns, which doubles the number of entries and, on a slow disk, halves the throughput.
	if commit := g.lastProposal.Add(g.commitLatency); commit.After(since) &&
		(g.round >= mergeTxns || g.mergingForDisk) {
		since = commit
	}
	return max(0, limit-now.Sub(since))
}
