package strong

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/strata-coord/strata/internal/sys/align"
)

// fasterFactor is how many times faster the other voters' disks must be to replace a leader.
const fasterFactor = 3

// slowThreshold is the duration from which the status reports a write or a round trip as slow.
const slowThreshold = 500 * time.Millisecond

var errCannotCommit = errors.New("this member could not commit entries while it was the leader")

// followerReport is what a follower's probe says about its speed. It lets the leader distinguish
// its own failure from slowness that would affect any leader.
type followerReport struct {
	_msgpack     struct{} `msgpack:",as_array"`
	SlowestWrite time.Duration
	RoundTrip    time.Duration
	Idle         bool // the follower is neither receiving nor storing entries
	Lagging      bool
}

// followingVoters returns the other voters that are in contact, and the size of a quorum.
func (e *engine) followingVoters() (voters map[string]*peer, quorum int) {
	voters = e.followers()
	others, self := e.voters()
	maps.DeleteFunc(voters, func(name string, _ *peer) bool { return !slices.Contains(others, name) })
	return voters, (len(others)+boolInt(self))/2 + 1
}

// isReplaceableLeader reports whether this member leads, and a quorum of other voters has disks
// that are much faster than its stalled write. It may be called before Raft starts.
func (e *engine) isReplaceableLeader(stalled time.Duration) bool {
	if !e.isLeader() {
		return false
	}
	voters, quorum := e.followingVoters()
	if stalled >= e.cfg.stallTimeout() && quorum > 1 {
		return true // Raft is blocked, and cannot even notice that it has been deposed
	}
	for _, p := range voters {
		// The report must show that the voter is still running, and has not stalled since.
		delay := max(p.report.SlowestWrite, time.Since(p.probed), p.report.RoundTrip/2)
		quorum -= boolInt(fasterFactor*delay <= stalled)
	}
	return quorum <= 0
}

// extended adds to a timeout what a ReadIndex round takes on the current network: up to three round
// trips. An unreachable peer yields no new measurement, so a partition does not extend it.
func (e *engine) extended(timeout time.Duration) time.Duration {
	latest, _ := e.commitRoundTrips()
	return timeout + 3*min(latest, e.cfg.MaxHeartbeat)
}

// peerTimeout is how long a small request to other members may take.
func (e *engine) peerTimeout() time.Duration { return e.extended(10 * e.cfg.Heartbeat) }

// monitorCommits makes a leader step down that is in contact with the voters, but cannot get its
// entries to them, as when large packets are lost. It runs until ctx is canceled.
//
// A slow transfer or disk shows as a busy follower, and is no reason for an election. The leader
// has the longest log, so it must stay out of the next election; see unfit.
func (el *elections) monitorCommits(ctx context.Context) {
	var committed uint64
	var stalled time.Duration // counts ticks, so that a pause of this process does not count
	for range align.Ticks(ctx, el.cfg.Heartbeat) {
		term, previous := el.raft.CurrentTerm(), committed
		if !el.isLeader() {
			stalled = 0
			continue
		}
		idle, quorum := el.followingVoters()
		maps.DeleteFunc(idle, func(_ string, p *peer) bool { return !p.report.Idle })
		committed = el.raft.CommitIndex()
		if committed != previous || committed >= el.raft.LastIndex() || len(idle) < quorum ||
			el.disk.Activity().Writing {
			stalled = 0
			continue
		}
		stalled += el.cfg.Heartbeat
		if stalled >= el.extended(el.cfg.stallTimeout()) {
			el.log.Error("stepping down: the voters respond, but do not receive this leader's log entries; check the network's MTU",
				"for", stalled)
			el.resigned.Store(new(time.Now()))
			_ = el.becomeFollower(ctx, term) // fails only during the shutdown
		}
	}
}

// ownReport describes this member's speed.
func (el *elections) ownReport() followerReport {
	disk := el.disk.Activity()
	rtt, _ := el.detector.roundTrips()
	return followerReport{
		SlowestWrite: disk.Slowest, RoundTrip: rtt, Lagging: el.lag.lagging.Load(),
		Idle: !disk.Writing && !el.transport.Receiving(el.cfg.Heartbeat),
	}
}

// slowness names this member's slow disk or link and, on the leader, those of the followers.
func (el *elections) slowness() (notices []string) {
	reports := collect(&el.view, func(p *peer) (followerReport, bool) { return p.report, el.follows(p) })
	reports[el.cfg.Name] = el.ownReport()
	for _, name := range slices.Sorted(maps.Keys(reports)) {
		r := reports[name]
		if r.SlowestWrite >= slowThreshold { // "strata status" recognizes this text
			notices = append(notices, fmt.Sprintf("the disk of member %s is slow: a recent write took %v",
				name, r.SlowestWrite.Round(time.Millisecond)))
		}
		if r.RoundTrip >= slowThreshold {
			notices = append(notices, fmt.Sprintf("the link from member %s to the leader is slow: a round trip takes %v",
				name, r.RoundTrip.Round(time.Millisecond)))
		}
		if r.Lagging && name != el.cfg.Name {
			notices = append(notices, fmt.Sprintf("member %s is lagging behind the leader: check its disk and network", name))
		}
	}
	return notices
}
