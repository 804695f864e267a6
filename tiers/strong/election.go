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

	"github.com/strata-coord/strata/internal/notify"
	"github.com/strata-coord/strata/internal/wire"
	"github.com/strata-coord/strata/tiers/strong/internal/transport"
)

// elections watches over the leader, and calls for an election when it is gone.
//
// Raft's own timers wait for a silence that must be long enough never to be an accident, and then
// draw lots. Here a member that finds the leader gone (see detector) holds a pre-vote: when a
// majority of the voters, itself included, finds so too, the one of them with the most complete log
// campaigns at once. A member that is alone in not hearing the leader deposes nobody, and two
// rarely campaign at a time. The election itself is raft's: the candidate gets the message with
// which a leader hands over. That message is safe at any time; it makes a member campaign, never
// win. Raft's timers, at 5/2 of Heartbeat, stay behind as the second line.
type elections struct {
	*engine
	detector  *detector
	space     *spaceMonitor
	transport *transport.Transport // set before raft starts
}

func newElections(e *engine, s *spaceMonitor) *elections {
	d := newDetector(e.cfg.Heartbeat, e.cfg.MaxHeartbeat, time.Now())
	return &elections{engine: e, detector: d, space: s}
}

// preVote is a voter's answer in a pre-vote.
type preVote struct {
	_msgpack  struct{} `msgpack:",as_array"`
	Term      uint64
	Gone      bool // it finds the leader gone as well
	Campaigns bool // already
	Unfit     bool // its disk is in trouble
	LastTerm  uint64
	LastIndex uint64
}

// ahead orders by raft's rule of the more complete log. The name decides between equals, so that
// all choose the same one.
func betterCandidate(a preVote, aName string, b preVote, bName string) bool {
	switch {
	case a.LastTerm != b.LastTerm:
		return a.LastTerm > b.LastTerm
	case a.LastIndex != b.LastIndex:
		return a.LastIndex > b.LastIndex
	}
	return aName < bName
}

// run watches over the leader until ctx ends.
func (el *elections) run(ctx context.Context) {
	tick := time.NewTicker(el.detector.interval)
	defer tick.Stop()
	var busy atomic.Bool // a pre-vote is under way
	var next time.Time   // no pre-vote before
	var failed int
	outcome := make(chan bool, 1)
	broken := notify.NewSignal() // the call that the leader holds has ended
	var held epoch               // whose call that is
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
			held = el.startLongPoll(held, broken)
		case <-broken:
			held = epoch{} // and another one at the next tick: it may end at once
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
		el.checkLeader()
		el.adjustRaftTimeouts()
		now := time.Now()
		if el.raft.State() != raft.Follower || now.Before(next) || busy.Load() ||
			el.disk.Unfit() != nil {
			continue
		}
		gone, why := el.detector.leaderFailed(now)
		others, self := el.voters()
		if self && len(others) == 0 {
			gone, why = true, "this is the only voter"
		}
		if !gone {
			failed = 0
			continue
		}
		if !self || el.guard.replaying() {
			continue
		}
		busy.Store(true)
		el.work.Go(func() {
			defer busy.Store(false)
			elected, err := el.runPreVote(ctx, others, why)
			if err != nil {
				el.log.Debug("no election", "leader", el.epoch().leader, "why", why, "err", err)
			}
			select {
			case outcome <- elected:
			case <-ctx.Done(): // nobody takes it any more
			}
		})
	}
}

// electionTime returns about how long an election takes. A member that has called for one waits so
// long.
func (el *elections) electionTime() time.Duration {
	_, rtt := el.detector.timings()
	return min(max(el.cfg.Heartbeat/2, 5*rtt), el.cfg.MaxHeartbeat)
}

// stretchTimers keeps raft's own timers, the second line, behind the detector's bound. They grow
// with the time without a leader, up to MaxHeartbeat: where an election takes longer than its
// timeout, as disks or processors are slow, the next one would only begin it again.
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

// checkLeader lets the detector tick, and asks the leader whether it leads if the detector says so.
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

// askLeader asks the leader of e whether it leads, tells the detector, and then calls then.
func (el *elections) probeLeader(e epoch, sent time.Time, then func()) {
	el.peers.Get(e.leader).Go(methodProbe, el.space.report(), func(b []byte, err error) {
		leads := len(b) >= 8 && binary.BigEndian.Uint64(b) == e.term
		if leads {
			el.space.setRefusal(string(b[8:]))
		}
		el.detector.recordProbe(
			e, el.epoch(), sent, time.Now(), leads, errors.Is(err, syscall.ECONNREFUSED), err,
		)
		then()
	})
}

// holdOn leaves a call with the leader that is not answered while it leads. Its end is the fastest
// sign that something is wrong: broken then gets a value. It returns whose call is left there.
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

// holdLimit bounds how long a call is held: its caller may be gone.
const longPollTimeout = 10 * time.Second

// handleHold answers holdOn, by returning when this member does not lead any more.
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

// handleLeads answers askLeader: the term in which this member leads, or 0, in 8 bytes; and why
// clients are refused for want of room, in words.
func (el *elections) handleProbe(report []byte) ([]byte, error) {
	if err := el.space.handleReport(report); err != nil {
		return nil, err
	}
	var term uint64
	if el.raft.State() == raft.Leader {
		term = el.raft.CurrentTerm()
	}
	return append(binary.BigEndian.AppendUint64(nil, term), el.space.refusalReason()...), nil
}

// preVotes asks the other voters but the leader, and has the best one campaign when a majority
// finds the leader gone. elected: somebody campaigns.
func (el *elections) runPreVote(
	ctx context.Context, others []string, why string,
) (elected bool, err error) {
	e := el.epoch()
	mine := el.localPreVote(true)
	type answer struct {
		from string
		preVote
		err error
	}
	answers := make(chan answer, len(others))
	asked, have, need := 0, 1, (len(others)+1)/2+1
	for _, v := range others {
		if v == e.leader {
			continue
		}
		asked++
		el.peers.Get(v).Go(methodPreVote, nil, func(b []byte, err error) {
			a := answer{from: v, err: err}
			if err == nil {
				a.err = wire.Unmarshal(b, &a.preVote)
			}
			answers <- a
		})
	}
	best, who := mine, el.cfg.Name
	late := time.NewTimer(el.electionTime())
	defer late.Stop()
	var last error
	for range asked {
		select {
		case a := <-answers:
			switch {
			case a.err != nil:
				last = fmt.Errorf("%s: %w", a.from, a.err)
			case a.Term > mine.Term:
				return false, fmt.Errorf("%s is in term %d already", a.from, a.Term)
			case a.Campaigns && e.leader == "":
				return true, fmt.Errorf("%s campaigns already", a.from)
			case !a.Gone && !a.Campaigns:
				last = fmt.Errorf("%s hears the leader", a.from)
			default:
				// Also one that campaigns in vain: raft refuses its pre-votes where it has not
				// missed the leader yet, as here.
				if have++; have == need { // wait for a better one, but not for long
					late.Reset(el.electionTime() / 8)
				}
				if !a.Unfit && betterCandidate(a.preVote, a.from, best, who) {
					best, who = a.preVote, a.from
				}
			}
		case <-late.C:
			asked = 0
			last = errors.New("the others do not answer")
		case <-ctx.Done():
			return false, context.Cause(ctx)
		}
		if asked == 0 {
			break
		}
	}
	if have < need {
		return false, fmt.Errorf(
			"%d of %d voters agree, %d are needed: %w", have, len(others)+1, need, last,
		)
	}
	el.log.Info(
		"calls for an election", "leader", e.leader, "term", e.term, "why", why, "agree", have,
		"voters", len(others)+1, "candidate", who,
	)
	if who == el.cfg.Name {
		return true, el.campaign(ctx, mine.Term)
	}
	callCtx, cancel := context.WithTimeout(ctx, el.electionTime())
	defer cancel()
	body := binary.BigEndian.AppendUint64(nil, best.Term)
	_, err = el.peers.Get(who).Call(callCtx, methodCampaign, body)
	return err == nil, err
}

// own returns this member's answer in a pre-vote.
func (el *elections) localPreVote(gone bool) preVote {
	state := el.raft.State()
	c := preVote{
		Term: el.raft.CurrentTerm(), Gone: gone && state != raft.Leader,
		Campaigns: state == raft.Candidate, Unfit: el.disk.Unfit() != nil,
		LastIndex: el.raft.LastIndex(),
	}
	c.LastTerm, _ = strconv.ParseUint(el.raft.Stats()["last_log_term"], 10, 64)
	return c
}

// handlePreVote answers another member's pre-vote. It asks the leader first: what the caller
// knows may be seen from here by now.
func (el *elections) handlePreVote(ctx context.Context, _ []byte) ([]byte, error) {
	gone, _ := el.detector.leaderFailed(time.Now())
	if e := el.epoch(); !gone && e.leader != "" && e.leader != el.cfg.Name &&
		el.detector.tick(e, time.Now()) {
		seen := make(chan struct{})
		el.probeLeader(e, time.Now(), func() { close(seen) })
		timeout := time.NewTimer(el.electionTime() / 4)
		defer timeout.Stop()
		select {
		case <-seen:
		case <-timeout.C:
		case <-ctx.Done():
			return nil, context.Cause(ctx)
		}
		gone, _ = el.detector.leaderFailed(time.Now())
	}
	b, err := wire.Marshal(el.localPreVote(gone))
	if err != nil {
		return nil, fmt.Errorf("strong: encode a pre-vote: %w", err)
	}
	return b, nil
}

// handleCampaign makes this member campaign, as the result of another's pre-vote.
func (el *elections) handleCampaign(ctx context.Context, body []byte) ([]byte, error) {
	if len(body) < 8 {
		return nil, errors.New("malformed call to campaign")
	}
	if _, self := el.voters(); !self {
		return nil, errors.New("no voter")
	}
	if err := el.disk.Unfit(); err != nil {
		return nil, err
	}
	return nil, el.campaign(ctx, binary.BigEndian.Uint64(body))
}

// campaign makes raft stand for election, if term still is this member's and it does not lead. A
// candidate that is told so tries again without raft's own pre-vote.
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
