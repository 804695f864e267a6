package strong

import (
	"slices"
	"sync"
	"time"
)

// maxOutages is the number of outages that a member remembers.
const maxOutages = 256

// outages records when this member saw the cluster unavailable, so that the time does not count
// against sessions if it leads. An outage is a long gap between two confirmations by a quorum, or a
// change of term after the leader has failed. A planned handover is neither.
//
// The first outage after a session's last heartbeat restarts its timeout. Later ones only suspend
// it, so that repeated elections cannot keep a dead client's session alive. For example, a session
// with a timeout of 10 s that is silent from second 0, with outages from 4 to 30 and from 35 to 40,
// expires at second 45.
//
// Outages only ever delay an expiry, so no safety guarantee depends on them. The zero value is
// ready to use, and safe for concurrent use.
type outages struct {
	mu        sync.Mutex // guards all fields
	confirmed time.Time  // the latest confirmation by a quorum
	suspected uint64     // the term whose leader has seemed to fail since then, or 0
	past      []outage   // oldest first
}

type outage struct {
	end    time.Time
	length time.Duration
}

// suspect records that the leader of term seems to have failed.
func (o *outages) suspect(term uint64) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.suspected = term
}

// confirm records that a quorum follows the leader of term. A healthy cluster confirms that at
// least once per maxGap.
func (o *outages) confirm(term uint64, now time.Time, maxGap time.Duration) {
	o.mu.Lock()
	defer o.mu.Unlock()
	// The start of this member counts as an outage, because its clients could not reach it.
	excess := now.Sub(o.confirmed) - maxGap
	if excess > 0 || o.suspected != 0 && term > o.suspected {
		x := outage{end: now, length: max(excess, 0)}
		o.past = append(o.past[boolInt(len(o.past) == maxOutages):], x)
	}
	o.confirmed, o.suspected = now, 0
}

// timeoutStart returns the time from which the timeout of a session runs, given its last heartbeat.
func (o *outages) timeoutStart(seen time.Time) time.Time {
	o.mu.Lock()
	defer o.mu.Unlock()
	first := slices.IndexFunc(o.past, func(x outage) bool { return x.end.After(seen) })
	if first < 0 {
		return seen
	}
	start := o.past[first].end
	for _, later := range o.past[first+1:] {
		start = start.Add(later.length)
	}
	return start
}

// quorumConfirmed must be called whenever a quorum has confirmed the leader. An idle member does
// that at least at every second FreshInterval.
func (e *engine) quorumConfirmed() {
	maxGap := e.extended(2*e.cfg.FreshInterval + e.cfg.Heartbeat)
	e.outages.confirm(e.raft.CurrentTerm(), time.Now(), maxGap)
	e.quorums.confirm(maxGap)
}
