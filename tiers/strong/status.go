package strong

import (
	"context"
	"time"

	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/strong/internal/order"
)

// Status describes this member's part, for people and metrics.
type Status struct {
	State       string      `json:"state"` // raft's: Follower, Candidate, Leader, Shutdown
	Leader      string      `json:"leader"`
	Term        uint64      `json:"term"`
	CommitIndex uint64      `json:"commit_index"`
	Applied     uint64      `json:"applied_index"` // by the tree
	LastIndex   uint64      `json:"last_index"`
	Zxid        tiers.Zxid  `json:"zxid"`
	Number      uint32      `json:"member_number"`
	Incarnation uint32      `json:"incarnation"`
	Servers     []Server    `json:"servers"`
	Tree        TreeStatus  `json:"tree"`
	Watches     WatchStatus `json:"watches"`
	LastContact time.Time   `json:"last_contact"` // with the leader; zero at the leader itself
	// Disk is what is wrong with the disk of this member, in words; empty: nothing.
	Disk string `json:"disk,omitempty"`
	// Patience is for how long the leader may be silent before this member finds it gone, RoundTrip
	// the longest way to it and back of the last half minute.
	Patience  time.Duration `json:"leader_patience_ns"`
	RoundTrip time.Duration `json:"leader_round_trip_ns"`
	// Waiting is what this member keeps back, as the log has enough to do.
	Waiting Waiting `json:"waiting"`
}

// Waiting counts the txns that a member keeps back now, and those that it has refused since its
// start, with a *tiers.LimitedError.
type Waiting = order.Waiting

// WatchStatus counts the watches armed at this member.
type WatchStatus struct {
	Watchers int `json:"watchers"`
	Paths    int `json:"paths"`
	Watches  int `json:"watches"`
}

// Status returns the current status. It may be called at any time, also after Close.
func (t *Tier) Status() Status {
	leader, _ := t.Leader()
	number, incarnation, _ := t.Number()
	s := Status{
		State: t.raft.State().String(), Leader: leader, Term: t.raft.CurrentTerm(),
		CommitIndex: t.raft.CommitIndex(), Applied: t.applied.load(), LastIndex: t.raft.LastIndex(),
		Zxid: t.tree.Zxid(), Number: number, Incarnation: incarnation, Servers: t.Servers(),
		LastContact: t.raft.LastContact(), Disk: t.space.diskStatus(), Waiting: t.backlog.Waiting(),
	}
	s.Patience, s.RoundTrip = t.elections.detector.timings()
	ts := t.tree.Stats()
	s.Tree = treeStatus(ts)
	s.Watches.Watchers, s.Watches.Paths, s.Watches.Watches = t.tree.Hub().Stats()
	return s
}

// StatusOf requests the status of the named member, which may be t itself.
func StatusOf(ctx context.Context, t *Tier, name string) (*PeerStatus, error) {
	if name == t.cfg.Name {
		return t.peerStatus(), nil
	}
	return t.members.statusOf(ctx, name)
}

// Metrics returns the current metrics. It may be called at any time.
func (t *Tier) Metrics() Metrics { return t.metrics.read() }

// Restarts is how often this member has begun again to send what the leader had not answered, as
// that was another one, or refused.
func Restarts(t *Tier) int64 { return max(0, t.sender.restarts.Load()-1) }

// Figures is Metrics.
//
// Deprecated: Use Metrics.
func (t *Tier) Figures() Metrics { return t.Metrics() }

// DiskErr returns what is wrong with this member's disk now: nil, ErrCorrupt or tree.ErrVersion if
// that is for good, or a *DiskError.
func (t *Tier) DiskErr() error { return diskTrouble(t.disk) }
