package strong

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/strata-coord/strata/internal/store/tree"
	"github.com/strata-coord/strata/internal/wire"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/strong/internal/disk"
	"github.com/strata-coord/strata/tiers/strong/internal/storage"
)

// This file passes what a member has measured on its monotonic clock to other members, and to its
// own next start.

// reportAttempts limits how often a member requests the voters' timeReports after one event,
// because a voter that is down never sends one.
const reportAttempts = 3

// timeReport holds a member's zxidMarks and quorumHistory. Its times are ages, so no wall clock is
// involved, and a delay in transit only makes a commit seem younger.
type timeReport struct {
	_msgpack    struct{}   `msgpack:",as_array"`
	MarkedAfter tiers.Zxid // see treeTime.markedAfter
	Marks       []markAge
	Quorums     []spanAges
}

// markAge is the encoded form of a zxidMark.
type markAge struct {
	_msgpack struct{} `msgpack:",as_array"`
	Zxid     tiers.Zxid
	Age      time.Duration
}

// handleReport returns this member's timeReport.
func (tt *treeTime) handleReport([]byte) ([]byte, error) {
	if err := tt.diverged(); err != nil { // its zxids may belong to other commits
		return nil, err
	}
	r := timeReport{Quorums: tt.quorums.ages()}
	tt.mu.Lock()
	now := time.Now()
	r.MarkedAfter = tt.markedAfter
	for _, m := range tt.marks.marks {
		r.Marks = append(r.Marks, markAge{Zxid: m.zxid, Age: now.Sub(m.at)})
	}
	tt.mu.Unlock()
	return wire.Append(nil, &r)
}

// fetchReports adds the timeReport of each other voter as soon as it arrives. It reports whether
// those voters form a quorum with this member, so that one of them has taken part in every commit.
// It stops early when the given channel is closed to signal a leader change.
func (tt *treeTime) fetchReports(ctx context.Context, moved <-chan struct{}) bool {
	others, self := tt.voters()
	var (
		calls    sync.WaitGroup
		received atomic.Int32
	)
	for _, name := range others {
		calls.Go(func() {
			sent := time.Now()
			b, err := tt.callPeer(ctx, moved, name, methodTimeReport, nil)
			if err == nil {
				err = tt.addReport(b, sent)
			}
			if err != nil {
				tt.log.Debug("failed to fetch the ages of commits from a voter", "voter", name, "err", err)
				return
			}
			received.Add(1)
		})
	}
	calls.Wait()
	return int(received.Load())+boolInt(self) > (len(others)+boolInt(self))/2
}

// addReport adds the encoded response to a request that was sent at the given time.
func (tt *treeTime) addReport(b []byte, sent time.Time) error {
	var r timeReport
	if err := wire.Unmarshal(b, &r); err != nil {
		return err
	}
	// A mark also holds for every lower zxid. Limiting it keeps a wrong one from aging later
	// commits.
	zxid := tt.tree.Zxid()
	tt.mu.Lock()
	defer tt.mu.Unlock()
	now := time.Now()
	tt.quorums.addAges(r.Quorums, sent, now)
	marks := make([]zxidMark, len(r.Marks))
	for i, m := range r.Marks {
		marks[i] = zxidMark{min(m.Zxid, zxid), now.Add(-max(m.Age, 0))}
	}
	older := tt.marks.merge(marks, now)
	if older || r.MarkedAfter < tt.markedAfter && tt.wallAtOpen != 0 {
		tt.revised.Store(true)
	}
	tt.markedAfter = min(tt.markedAfter, r.MarkedAfter)
	return nil
}

// savedQuorums is the stored form of a quorumHistory. Without it, each restart of all members would
// begin a whole new pause, however short it was and however often it happened. A wrong wall clock
// can only change the length of that pause.
type savedQuorums struct {
	_msgpack struct{} `msgpack:",as_array"`
	At       int64    // the reference time of Spans, in Unix milliseconds
	Spans    []spanAges
}

// saveQuorums stores the quorumHistory, unless no TTL znode is waiting for its deletion.
func (tt *treeTime) saveQuorums() {
	if tt.tree.Candidates(tree.Expiring) == 0 {
		return
	}
	b, err := wire.Append(nil, &savedQuorums{At: tt.cfg.Clock().UnixMilli(), Spans: tt.quorums.ages()})
	if err == nil {
		err = tt.stable.Set(storage.QuorumsKey, b)
	}
	if err != nil {
		tt.log.Warn("failed to save the times of recent outages; TTL znodes may expire late after a restart", "err", err)
	}
}

// loadQuorums adds the history that an earlier start has saved, if there is one.
func (tt *treeTime) loadQuorums(stable disk.Stable) {
	tt.stable = stable
	var saved savedQuorums
	b, err := stable.Get(storage.QuorumsKey)
	if err == nil && len(b) > 0 {
		err = wire.Unmarshal(b, &saved)
	}
	if err != nil && !disk.IsNotFound(err) {
		tt.log.Warn("failed to read the times of recent outages; TTL znodes may expire late", "err", err)
		return
	}
	if age := tt.cfg.Clock().Sub(time.UnixMilli(saved.At)); age >= 0 {
		at := time.Now().Add(-age)
		tt.quorums.addAges(saved.Spans, at, at)
	}
}
