package strong

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/hashicorp/raft"

	"github.com/strata-coord/strata/internal/ctxerr"
	"github.com/strata-coord/strata/internal/notify"
	"github.com/strata-coord/strata/internal/retry"
	"github.com/strata-coord/strata/internal/sys/align"
	"github.com/strata-coord/strata/internal/sys/errno"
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
// transfer, which is safe at any time because it only starts a campaign. Raft's own timers are so
// long that they serve only as a fallback.
//
// An election takes at least four fsyncs and five round trips, so no fixed timeout suits it. It is
// repeated only when no voter has stored a term or a vote for five round trips; see voting.
type elections struct {
	*engine
	space     *spaceMonitor
	memory    *memoryMonitor
	placement *placement
	transport *transport.Transport // set before Raft starts
	failed    notify.Signal        // wakes replaceLeaders

	begun       atomic.Pointer[time.Time] // see begin; nil until Raft has started
	preVoteTime atomic.Int64              // how long a quorum took to answer the latest pre-vote
	campaigned  atomic.Pointer[time.Time] // when this member last started a campaign
	starting    sync.Mutex                // held while a campaign is started; never awaited
	queued      atomic.Bool               // a campaign waits for Raft's main loop
}

func newElections(e *engine, s *spaceMonitor, m *memoryMonitor) *elections {
	return &elections{
		engine: e, space: s, memory: m, placement: &placement{engine: e, space: s},
		failed: notify.NewSignal(),
	}
}

// begin is called when Raft has started or has been bootstrapped. In both cases it has stored a
// term, which must not count as a vote. The only voter of a cluster campaigns immediately.
func (el *elections) begin() {
	el.begun.Store(new(time.Now()))
	if others, self := el.voters(); self && len(others) == 0 {
		el.failed.Set()
	}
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
	// Voting is set while the voter takes part in an election. It travels as a second value.
	Voting bool `msgpack:"-"`
	// Writing is set while the voter writes to its log. It travels as a third value.
	Writing bool `msgpack:"-"`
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

// idleHeartbeats is the number of heartbeat intervals without a new log entry after which the
// detector may rest.
const idleHeartbeats = 5

// run probes the leader until ctx is canceled. Reactions to a failure can block, so they run on a
// second goroutine.
func (el *elections) run(ctx context.Context) {
	tick := time.NewTimer(align.Until(el.detector.interval))
	defer tick.Stop()
	el.work.Go(func() { el.replaceLeaders(ctx) })
	el.work.Go(func() { el.placement.run(ctx) })
	broken := notify.NewSignal() // set when the long poll to the leader returns
	var held epoch               // the leader to which a long poll is pending
	var prepared time.Time
	var forgetting atomic.Bool
	var idle bool
	var lastIndex uint64
	active := time.Now() // when the log or the leader last changed
	moved := el.lead.changed()
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
			held = el.startLongPoll(held, broken)
		case <-broken:
			held = epoch{} // poll again at the next tick, to avoid a busy loop
		case <-moved:
			moved, active = el.lead.changed(), time.Now()
			if idle {
				idle = false
				tick.Reset(align.Until(el.detector.interval))
			}
			continue
		}
		el.checkLeader()
		e, now := el.epoch(), time.Now()
		if index := el.raft.LastIndex(); index != lastIndex {
			lastIndex, active = index, now
		}
		idle = now.Sub(active) > idleHeartbeats*el.cfg.Heartbeat && (held == e || el.isLeader())
		tick.Reset(align.Until(el.detector.schedule(idle)))
		timeout, _ := el.detector.timings()
		if suspect, _ := el.detector.leaderFailed(e, now.Add(timeout/2)); !suspect || el.isLeader() {
			continue
		}
		el.failed.Set()
		if e.leader == "" {
			continue
		}
		if now.Sub(prepared) > el.cfg.stallTimeout() {
			prepared = now
			el.connectToVoters(e.leader)
		}
		// Raft would keep a silent leader until its own timer fires. Until then, writes would be
		// forwarded and have an unknown outcome.
		silent := now.Sub(el.raft.LastContact()) > el.cfg.MaxHeartbeat &&
			!el.detector.repliedSince(now.Add(-el.cfg.MaxHeartbeat))
		if silent && !forgetting.Swap(true) {
			el.work.Go(func() {
				defer forgetting.Store(false)
				_ = el.becomeFollower(ctx, e.term) // fails only during the shutdown
			})
		}
	}
}

// connectToVoters opens the connections that an election would need, in the background.
func (el *elections) connectToVoters(leader string) {
	others, self := el.voters()
	for _, s := range el.configuration().Servers {
		if name := string(s.ID); self && name != leader && slices.Contains(others, name) {
			el.peers.Get(name).Go(methodTerm, nil, func([]byte, error) {})
			el.work.Go(func() { el.transport.Connect(s.ID, s.Address) })
		}
	}
}

// replaceLeaders runs a pre-vote whenever it is woken and the leader has failed, until ctx is
// canceled.
func (el *elections) replaceLeaders(ctx context.Context) {
	backoff := retry.Backoff{Min: el.cfg.Heartbeat / 4, Max: 2 * el.cfg.Heartbeat}
	for el.failed.Wait(ctx) == nil {
		e := el.epoch()
		leaderDown, reason := el.leaderFailed(e)
		others, self := el.voters()
		if self && len(others) == 0 {
			leaderDown, reason = true, "this member is the only voter"
		}
		if !leaderDown || !self || el.isLeader() || el.unfit() != nil || el.guard.replaying() {
			backoff.Reset()
			continue
		}
		moved := el.lead.changed()
		if err := el.runPreVote(ctx, e, others, reason); err != nil {
			el.log.Debug("did not start an election", "leader", e.leader, "why", reason, "err", err)
		}
		select {
		case <-time.After(backoff.Next()):
		case <-moved:
			backoff.Reset()
		case <-ctx.Done():
		}
	}
}

// leaderFailed returns the detector's verdict, and records a failure as the start of an outage.
func (el *elections) leaderFailed(e epoch) (failed bool, reason string) {
	failed, reason = el.detector.leaderFailed(e, time.Now())
	if failed && e.leader != "" && reason != reasonSteppedDown {
		el.outages.suspect(e.term)
	}
	return failed, reason
}

// electionTime estimates the time that an election spends on the network.
func (el *elections) electionTime() time.Duration {
	rtt, _ := el.detector.roundTrips()
	rtt = max(rtt, time.Duration(el.preVoteTime.Load()))
	return min(max(el.cfg.Heartbeat, 5*rtt), el.cfg.stallTimeout())
}

// voting reports whether this member takes part in an election that is making progress.
func (el *elections) voting() bool {
	active := el.disk.Activity().Voted
	if begun := el.begun.Load(); begun != nil && !active.After(*begun) {
		active = time.Time{}
	}
	if at := el.campaigned.Load(); at != nil && at.After(active) {
		active = *at
	}
	progressing := el.epoch().leader == "" && time.Since(active) < el.electionTime()
	return (progressing || el.queued.Load()) && el.unfit() == nil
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
			e, el.epoch(), sent, time.Now(), leads, errno.Is(err, syscall.ECONNREFUSED), err,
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

// runPreVote asks the other voters whether the leader of e has failed. If a quorum agrees, and
// neither a leader nor an election has shown progress meanwhile, it tells the best candidate to
// campaign. A leader that is no slower than the voters therefore stays.
func (el *elections) runPreVote(ctx context.Context, e epoch, others []string, reason string) error {
	begun, need := time.Now(), (len(others)+1)/2+1
	answers := el.collectPreVotes(ctx, e, others, need)

	mine := el.localPreVote(true)
	best, candidate, have := mine, el.cfg.Name, 1
	for name, a := range answers {
		switch {
		case a.Voting, a.Term > mine.Term && !a.Unfit:
			return fmt.Errorf("voter %s is already in an election, or in a later Raft term", name)
		case e.leader == "" && a.Term < mine.Term && a.Gone && a.Writing && !a.Unfit:
			return fmt.Errorf("voter %s must finish a log write before it can vote", name)
		case a.Gone, a.Campaigns:
			have++
			if !a.Unfit && betterCandidate(a, name, best, candidate) {
				best, candidate = a, name
			}
		}
	}

	switch current := el.epoch(); {
	case have < need:
		return fmt.Errorf("%d of %d voters consider the leader failed, but a quorum is %d",
			have, len(others)+1, need)
	case current.hasNewLeaderSince(e), el.detector.repliedSince(begun):
		return fmt.Errorf("leader %s responded during the pre-vote", current.leader)
	case mine.Voting, current.term != e.term:
		return errors.New("this member is already in an election")
	}

	el.log.Info(
		"starting a leader election", "leader", e.leader, "term", e.term, "why", reason,
		"agree", have, "voters", len(others)+1, "candidate", candidate,
	)
	if candidate == el.cfg.Name {
		return el.campaign(ctx, mine.Term)
	}
	ctx, cancel := context.WithTimeout(ctx, el.electionTime())
	defer cancel()
	body := binary.BigEndian.AppendUint64(nil, best.Term)
	_, err := el.peers.Get(candidate).Call(ctx, methodCampaign, body)
	return err
}

// collectPreVotes returns the other voters' responses to a pre-vote. Once a quorum has responded,
// it waits only briefly for the rest, and not at all for the suspected leader.
func (el *elections) collectPreVotes(
	ctx context.Context, e epoch, others []string, need int,
) map[string]preVote {
	begun, moved, replies := time.Now(), el.lead.changed(), make(chan reply, len(others))
	for _, v := range others {
		el.request(v, methodPreVote, nil, replies)
	}
	timeout := time.NewTimer(el.cfg.stallTimeout())
	defer timeout.Stop()
	answers, pending, agree := make(map[string]preVote), slices.Clone(others), 1
	for len(pending) > 0 && (len(answers)+1 < need || !slices.Equal(pending, []string{e.leader})) {
		select {
		case r := <-replies:
			pending = slices.DeleteFunc(pending, func(name string) bool { return name == r.from })
			var a preVote
			if r.err != nil || wire.Unmarshal(r.body, &a, &a.Voting, &a.Writing) != nil {
				continue
			}
			answers[r.from] = a
			if len(answers)+1 == need {
				el.preVoteTime.Store(int64(time.Since(begun)))
				timeout.Reset(el.electionTime())
			}
			if a.Gone || a.Campaigns {
				agree++
				if agree == need {
					timeout.Reset(min(el.electionTime()/8, el.cfg.Heartbeat))
				}
			}
		case <-timeout.C:
			return answers
		case <-moved:
			return nil
		case <-ctx.Done():
			return nil
		}
	}
	return answers
}

// localPreVote returns this member's own response to a pre-vote.
func (el *elections) localPreVote(leaderDown bool) preVote {
	state := el.raft.State()
	c := preVote{
		Term: el.raft.CurrentTerm(), Gone: leaderDown && state != raft.Leader,
		Campaigns: state == raft.Candidate && el.epoch().leader == "", Unfit: el.unfit() != nil,
		LastIndex: el.raft.LastIndex(), Voting: el.voting(), Writing: el.disk.Activity().Writing,
	}
	c.LastTerm, _ = strconv.ParseUint(el.raft.Stats()["last_log_term"], 10, 64)
	return c
}

// handlePreVote responds to another member's pre-vote. If the leader still appears healthy, it
// probes the leader first, because the caller may have noticed the failure slightly earlier.
func (el *elections) handlePreVote(ctx context.Context, _ []byte) ([]byte, error) {
	leaderDown, _ := el.leaderFailed(el.epoch())
	if e := el.epoch(); !leaderDown && e.leader != "" && e.leader != el.cfg.Name &&
		el.detector.tick(e, time.Now()) {
		seen := make(chan struct{})
		el.probeLeader(e, time.Now(), func() { close(seen) })
		rtt, _ := el.detector.roundTrips()
		timeout := time.NewTimer(el.cfg.Heartbeat/8 + min(rtt, el.cfg.Heartbeat))
		defer timeout.Stop()
		select {
		case <-seen:
		case <-timeout.C:
		case <-ctx.Done():
			return nil, ctxerr.Of(ctx)
		}
		leaderDown, _ = el.leaderFailed(el.epoch())
	}
	vote := el.localPreVote(leaderDown)
	b, err := wire.Marshal(vote, vote.Voting, vote.Writing)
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

// campaign makes Raft start an election, provided that this member is still in the given term, and
// neither leads nor takes part in one.
func (el *elections) campaign(ctx context.Context, term uint64) error {
	if !el.starting.TryLock() {
		return nil
	}
	defer el.starting.Unlock()
	if el.isLeader() || el.raft.CurrentTerm() != term || el.voting() {
		return nil
	}
	// A candidate ignores TimeoutNow. If an earlier TimeoutNow has made it one, it becomes a
	// follower only in a later term.
	for _, t := range []uint64{term, term + 1} {
		if el.raft.State() == raft.Candidate {
			if err := el.becomeFollower(ctx, t); err != nil {
				return err
			}
		}
	}
	if el.raft.State() != raft.Follower {
		return nil
	}
	// Raft may still be storing entries. A second pre-vote during that write would see other logs,
	// choose another candidate and split the vote.
	el.queued.Store(true)
	defer func() {
		el.campaigned.Store(new(time.Now()))
		el.queued.Store(false)
	}()
	return el.inject(ctx, &raft.TimeoutNowRequest{
		ProtocolVersion: raft.ProtocolVersionMax,
	})
}

// becomeFollower makes Raft a follower without a leader in the given term, unless it is in a later
// one. Raft has no method for that, so it receives a heartbeat without a sender. That changes
// neither the log, the commit index nor the vote, and is therefore safe at any time.
func (el *elections) becomeFollower(ctx context.Context, term uint64) error {
	return el.inject(ctx, &raft.AppendEntriesRequest{
		ProtocolVersion: raft.ProtocolVersionMax, Term: term,
	})
}

// inject passes a request to this member's own Raft, and waits until it has been handled.
func (el *elections) inject(ctx context.Context, request any) error {
	err := el.transport.Tell(ctx, request)
	if errors.Is(err, transport.ErrClosed) {
		return errClosed
	}
	return err
}
