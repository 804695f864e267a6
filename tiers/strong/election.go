package strong

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"strconv"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/hashicorp/raft"

	"github.com/strata-coord/strata/internal/ctxerr"
	"github.com/strata-coord/strata/internal/notify"
	"github.com/strata-coord/strata/internal/sys/align"
	"github.com/strata-coord/strata/internal/wire"
	"github.com/strata-coord/strata/tiers/strong/internal/transport"
)

// elections monitors the leader and starts an election when the leader fails.
//
// Raft's own election timeout is slow, because it must rule out transient delays and is then
// randomized. Here, a member whose detector reports a failure runs a pre-vote instead. If a quorum
// of voters, including that member, agrees that the leader has failed, the voter among them with
// the most up-to-date log campaigns immediately. A single member that cannot reach the leader
// therefore cannot depose it, and split votes are rare.
//
// The election itself is Raft's. The chosen candidate receives TimeoutNow, the RPC of a leadership
// transfer, which is safe at any time because it only starts a campaign. Raft's timers, set to 2.5
// times Heartbeat, remain as a fallback.
type elections struct {
	*engine
	detector  *detector
	space     *spaceMonitor
	memory    *memoryMonitor
	transport *transport.Transport // set before Raft starts
}

func newElections(e *engine, s *spaceMonitor, m *memoryMonitor) *elections {
	d := newDetector(e.cfg.Heartbeat, e.cfg.MaxHeartbeat, time.Now())
	return &elections{engine: e, detector: d, space: s, memory: m}
}

// preVote is a voter's response to a pre-vote request.
type preVote struct {
	_msgpack  struct{} `msgpack:",as_array"`
	Term      uint64
	Gone      bool // the voter also considers the leader failed
	Campaigns bool // the voter is already a candidate
	Unfit     bool // the voter's disk is unhealthy, so it must not lead
	LastTerm  uint64
	LastIndex uint64
}

// betterCandidate reports whether a's log is more up to date than b's, as Raft defines it. Ties are
// broken by name so that all members choose the same candidate.
func betterCandidate(a preVote, aName string, b preVote, bName string) bool {
	switch {
	case a.LastTerm != b.LastTerm:
		return a.LastTerm > b.LastTerm
	case a.LastIndex != b.LastIndex:
		return a.LastIndex > b.LastIndex
	}
	return aName < bName
}

// run monitors the leader and starts pre-votes until ctx is canceled.
func (el *elections) run(ctx context.Context) {
	tick := time.NewTicker(el.detector.interval)
	defer tick.Stop()
	var busy atomic.Bool // set while a pre-vote is in progress
	var next time.Time   // earliest time for the next pre-vote
	var failed int
	outcome := make(chan bool, 1)
	broken := notify.NewSignal() // set when the long poll to the leader returns
	var held epoch               // the leader to which a long poll is pending
	var rested <-chan time.Time  // fires when probing should resume; nil if it is not paused
	var moved <-chan struct{}    // resumes probing early
	var lastIndex uint64
	for {
		due := tick.C
		if rested != nil {
			due = rested
			tick.Stop()
		} else {
			moved = nil
		}
		select {
		case <-ctx.Done():
			return
		case <-moved:
		case <-due:
			held = el.startLongPoll(held, broken)
		case <-broken:
			held = epoch{} // poll again at the next tick, to avoid a busy loop
		}
		if rested != nil {
			tick.Reset(el.detector.interval)
		}
		select {
		case elected := <-outcome:
			failed++
			wait := el.cfg.Heartbeat / 4 << min(failed, 4)
			if elected {
				failed, wait = 0, el.electionTime()
			}
			next = time.Now().Add(wait)
		default:
		}
		moved = el.lead.changed()
		el.checkLeader()
		index := el.raft.LastIndex()
		rested, lastIndex = el.rest(held, index == lastIndex), index
		el.adjustRaftTimeouts()
		now := time.Now()
		if el.raft.State() != raft.Follower || now.Before(next) || busy.Load() ||
			el.unfit() != nil {
			continue
		}
		e := el.epoch()
		leaderDown, reason := el.detector.leaderFailed(e, now)
		others, self := el.voters()
		if self && len(others) == 0 {
			leaderDown, reason = true, "this member is the only voter"
		}
		if !leaderDown {
			failed = 0
			continue
		}
		if !self || el.guard.replaying() {
			continue
		}
		busy.Store(true)
		el.work.Go(func() {
			defer busy.Store(false)
			elected, err := el.runPreVote(ctx, e, others, reason)
			if err != nil {
				el.log.Debug("did not start an election because the other voters did not support one",
					"leader", el.epoch().leader, "why", reason, "err", err)
			}
			select {
			case outcome <- elected:
			case <-ctx.Done(): // run has returned and no longer receives the outcome
			}
		})
	}
}

// rest pauses the probing of the leader until the next multiple of Heartbeat, when other loops wake
// up too. It returns a channel that fires then, or nil if probing must continue.
//
// A follower pauses only if its log is idle and it has a long poll pending at the leader, which
// reports a crash. Under load, frequent probes are needed to adapt the timeout and to report disk
// space.
func (el *elections) rest(held epoch, idle bool) <-chan time.Time {
	var pause time.Duration
	if el.raft.State() == raft.Leader || idle && held == el.epoch() {
		pause = align.Until(el.cfg.Heartbeat)
	}
	if !el.detector.rest(el.raft.LastContact(), time.Now(), pause) {
		return nil
	}
	return time.After(pause)
}

// electionTime estimates the duration of an election. A member that has triggered an election waits
// this long before it tries again.
func (el *elections) electionTime() time.Duration {
	_, rtt := el.detector.timings()
	return min(max(el.cfg.Heartbeat/2, 5*rtt), el.cfg.MaxHeartbeat)
}

// adjustRaftTimeouts keeps Raft's fallback timeouts longer than the detector's timeout. The
// timeouts also grow with the time spent without a leader, up to MaxHeartbeat. Otherwise, on slow
// disks or CPUs, every election could time out and restart before it completes.
func (el *elections) adjustRaftTimeouts() {
	bound, _ := el.detector.timings()
	want := max(
		el.cfg.Heartbeat*5/2, bound*5/3,
		min(el.detector.leaderless(time.Now())/2, el.cfg.MaxHeartbeat),
	)
	rc := el.raft.ReloadableConfig()
	if want > rc.HeartbeatTimeout || want < rc.HeartbeatTimeout*3/4 {
		el.reload(func(rc *raft.ReloadableConfig) {
			rc.HeartbeatTimeout, rc.ElectionTimeout = want, want
		})
	}
}

// checkLeader advances the failure detector and probes the leader if a probe is due.
func (el *elections) checkLeader() {
	e, sent := el.epoch(), time.Now()
	if el.raft.State() == raft.Leader || e.leader == el.cfg.Name {
		e = epoch{el.cfg.Name, e.term}
		el.detector.tick(e, sent)
		el.detector.recordProbe(e, e, sent, sent, true, false, nil)
		return
	}
	if !el.detector.tick(e, sent) {
		return
	}
	el.probeLeader(e, sent, func() {})
}

// probeLeader asynchronously asks the leader whether it still leads. It records the result in the
// failure detector and then runs the callback.
func (el *elections) probeLeader(e epoch, sent time.Time, then func()) {
	el.peers.Get(e.leader).Go(methodProbe, el.encodeProbe(), func(b []byte, err error) {
		leads := len(b) >= 8 && binary.BigEndian.Uint64(b) == e.term
		if leads {
			el.adoptResources(b[8:])
		}
		el.detector.recordProbe(
			e, el.epoch(), sent, time.Now(), leads, errors.Is(err, syscall.ECONNREFUSED), err,
		)
		then()
	})
}

// startLongPoll sends the current leader a request that blocks for as long as it leads, unless one
// is already pending there. The return of that request is the earliest sign of a leader failure,
// and sets the given signal. startLongPoll returns the leader that now has the request.
func (el *elections) startLongPoll(held epoch, broken notify.Signal) epoch {
	e := el.epoch()
	if e == held || e.leader == "" || e.leader == el.cfg.Name {
		return held
	}
	el.peers.Get(e.leader).Go(methodLongPoll, nil, func([]byte, error) {
		if e == el.epoch() {
			broken.Set()
		}
	})
	return e
}

// longPollTimeout limits how long the leader blocks a long poll, because the follower that sent it
// may have failed.
const longPollTimeout = 10 * time.Second

// handleLongPoll serves startLongPoll. It returns when this member is no longer the leader, or
// after longPollTimeout.
func (el *elections) handleLongPoll(ctx context.Context, _ []byte) ([]byte, error) {
	limit := time.NewTimer(longPollTimeout)
	defer limit.Stop()
	for {
		moved := el.lead.changed()
		if el.raft.State() != raft.Leader {
			return nil, nil
		}
		select {
		case <-moved:
		case <-limit.C:
			return nil, nil
		case <-ctx.Done():
			return nil, nil
		}
	}
}

// runPreVote asks all other voters except the leader whether the leader of e has failed. If a
// quorum agrees and no new leader has appeared, it tells the best candidate to campaign. It reports
// whether a member is campaigning.
func (el *elections) runPreVote(
	ctx context.Context, e epoch, others []string, reason string,
) (elected bool, err error) {
	mine := el.localPreVote(true)
	type answer struct {
		from string
		preVote
		err error
	}
	answers := make(chan answer, len(others))
	pending, have, need := 0, 1, (len(others)+1)/2+1
	for _, v := range others {
		if v == e.leader {
			continue
		}
		pending++
		el.peers.Get(v).Go(methodPreVote, nil, func(b []byte, err error) {
			a := answer{from: v, err: err}
			if err == nil {
				a.err = wire.Unmarshal(b, &a.preVote)
			}
			answers <- a
		})
	}
	best, candidate := mine, el.cfg.Name
	late := time.NewTimer(el.electionTime())
	defer late.Stop()
	var last error
	for range pending {
		select {
		case a := <-answers:
			switch {
			case a.err != nil:
				last = fmt.Errorf("%s: %w", a.from, a.err)
			case a.Term > mine.Term:
				return false, fmt.Errorf("voter %s is already in Raft term %d", a.from, a.Term)
			case a.Campaigns && e.leader == "":
				return true, fmt.Errorf("voter %s is already a candidate in an election", a.from)
			case !a.Gone && !a.Campaigns:
				last = fmt.Errorf("voter %s can still reach the leader", a.from)
			default:
				// Count a voter that is already a candidate as agreeing that the leader has failed.
				// Its own campaign may be stuck, because Raft rejects its pre-votes on members
				// whose election timer has not fired yet, such as this one.
				if have++; have == need { // wait briefly for a better candidate
					late.Reset(el.electionTime() / 8)
				}
				if !a.Unfit && betterCandidate(a.preVote, a.from, best, candidate) {
					best, candidate = a.preVote, a.from
				}
			}
		case <-late.C:
			pending = 0
			last = errors.New("timed out waiting for the other voters")
		case <-ctx.Done():
			return false, ctxerr.Of(ctx)
		}
		if pending == 0 {
			break
		}
	}
	if have < need {
		return false, fmt.Errorf(
			"%d of %d voters consider the leader failed, but a quorum is %d: %w",
			have, len(others)+1, need, last,
		)
	}
	if current := el.epoch(); current.hasNewLeaderSince(e) {
		return false, fmt.Errorf("%s became the leader during the pre-vote", current.leader)
	}
	el.log.Info(
		"starting a leader election", "leader", e.leader, "term", e.term, "why", reason,
		"agree", have, "voters", len(others)+1, "candidate", candidate,
	)
	if candidate == el.cfg.Name {
		return true, el.campaign(ctx, mine.Term)
	}
	callCtx, cancel := context.WithTimeout(ctx, el.electionTime())
	defer cancel()
	body := binary.BigEndian.AppendUint64(nil, best.Term)
	_, err = el.peers.Get(candidate).Call(callCtx, methodCampaign, body)
	return err == nil, err
}

// localPreVote returns this member's own response to a pre-vote.
func (el *elections) localPreVote(leaderDown bool) preVote {
	state := el.raft.State()
	c := preVote{
		Term: el.raft.CurrentTerm(), Gone: leaderDown && state != raft.Leader,
		Campaigns: state == raft.Candidate, Unfit: el.unfit() != nil,
		LastIndex: el.raft.LastIndex(),
	}
	c.LastTerm, _ = strconv.ParseUint(el.raft.Stats()["last_log_term"], 10, 64)
	return c
}

// handlePreVote responds to another member's pre-vote. If the leader still appears healthy, it
// probes the leader first, because the caller may have noticed the failure slightly earlier.
func (el *elections) handlePreVote(ctx context.Context, _ []byte) ([]byte, error) {
	leaderDown, _ := el.detector.leaderFailed(el.epoch(), time.Now())
	if e := el.epoch(); !leaderDown && e.leader != "" && e.leader != el.cfg.Name &&
		el.detector.tick(e, time.Now()) {
		seen := make(chan struct{})
		el.probeLeader(e, time.Now(), func() { close(seen) })
		timeout := time.NewTimer(el.electionTime() / 4)
		defer timeout.Stop()
		select {
		case <-seen:
		case <-timeout.C:
		case <-ctx.Done():
			return nil, ctxerr.Of(ctx)
		}
		leaderDown, _ = el.detector.leaderFailed(el.epoch(), time.Now())
	}
	b, err := wire.Marshal(el.localPreVote(leaderDown))
	if err != nil {
		return nil, fmt.Errorf("strong: encode a pre-vote: %w", err)
	}
	return b, nil
}

// handleCampaign starts a campaign because another member's pre-vote chose this member.
func (el *elections) handleCampaign(ctx context.Context, body []byte) ([]byte, error) {
	if len(body) < 8 {
		return nil, errors.New("received a malformed request to start a leader election")
	}
	if _, self := el.voters(); !self {
		return nil, errors.New("cannot start a leader election: this member is not a voter")
	}
	if err := el.unfit(); err != nil {
		return nil, err
	}
	return nil, el.campaign(ctx, binary.BigEndian.Uint64(body))
}

// campaign makes Raft start an election, provided that this member is not the leader and is still
// in the given term. If it is already a candidate, it campaigns again and skips Raft's own
// pre-vote.
func (el *elections) campaign(ctx context.Context, term uint64) error {
	if s := el.raft.State(); s != raft.Follower && s != raft.Candidate ||
		el.raft.CurrentTerm() != term {
		return nil
	}
	err := el.transport.Tell(ctx, &raft.TimeoutNowRequest{
		RPCHeader: raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax},
	})
	if errors.Is(err, transport.ErrClosed) {
		return errClosed
	}
	return err
}
