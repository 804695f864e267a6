package strong

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/strata-coord/strata/internal/ctxerr"
	"github.com/strata-coord/strata/internal/notify"
	"github.com/strata-coord/strata/internal/store/tree"
	"github.com/strata-coord/strata/internal/sys/align"
	"github.com/strata-coord/strata/internal/wire"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/strong/internal/window"
)

// heartbeats replicates session heartbeats from the member that hosts the sessions to the voters.
//
// Every TouchInterval, the host sends all voters one batch with the heartbeats that it received. A
// session is renewed once a quorum of voters in the same term, including that term's leader, has
// acknowledged the batch. No leader can then expire the session within its timeout:
//
//   - The leader of a later term must query a quorum before it expires a session. That quorum
//     includes at least one voter that recorded the heartbeat before it entered the later term.
//   - Quorums of two configurations need not intersect if more than one membership change
//     separates them. A renewal is therefore counted against the leader's configuration, and a
//     member that learns of a new set of voters treats all sessions as seen at that moment.
//     sessionTimes.configured explains why a return to the previous set is exempt.
//   - The leader of the same term rejects the heartbeat if the session has ended or if it has
//     decided to expire it. This matters because an expiry entry can take long to commit and to
//     reach the host. Expiry entries of earlier leaders are committed or discarded by the time that
//     the leader has applied its term-start entry.
//   - A voter that does not record a heartbeat refuses it, and any refusal prevents the renewal.
//
// Batches carry ages instead of timestamps, so clocks need not be synchronized. Network delay makes
// a heartbeat appear more recent than it is, which can only postpone expiry. A batch does not wait
// for the previous one, because that would cost every lease another round trip.
//
// None of this depends on the sender being the host; see awaitedHeartbeats.
type heartbeats struct {
	*engine
	self     *registration
	tree     *tree.Tree
	times    *sessionTimes
	relays   relays
	awaited  awaitedHeartbeats
	inFlight atomic.Int32  // the number of batches that await a quorum
	flush    notify.Signal // requests an immediate batch
	// idle receives the IDs of sessions that sent a heartbeat after a pause, which may have to be
	// renewed ahead of the regular batch; see urgent.
	idle chan tiers.SessionID
	// record stores a batch of heartbeats. It is sessionTimes.observeBatch except in tests.
	record func(batch []heartbeat, now time.Time, term uint64) (refused []tiers.SessionID)
}

const (
	// baseBatches is the window of heartbeat batches that await a quorum on a local network.
	baseBatches = 8
	// maxIdleQueue limits the heartbeats from idle sessions that are queued to be sent early.
	// Further ones wait for the next regular batch.
	maxIdleQueue = 4096
	// urgentInterval is the minimum time between two checks for session heartbeats that must be
	// sent ahead of the regular batch.
	urgentInterval = 10 * time.Millisecond
)

func newHeartbeats(e *engine, r *registration, t *tree.Tree) *heartbeats {
	times := newSessionTimes()
	return &heartbeats{
		engine: e, self: r, tree: t, times: times, flush: notify.NewSignal(),
		idle: make(chan tiers.SessionID, maxIdleQueue), record: times.observeBatch,
		awaited: awaitedHeartbeats{wake: notify.NewSignal()},
	}
}

// sendNow sends the next batch of heartbeats without waiting for the interval.
func (h *heartbeats) sendNow() {
	h.flush.Set()
}

// touch queues a heartbeat for the next batch.
func (h *heartbeats) touch(id tiers.SessionID) {
	if h.times.enqueue(id, time.Now()) > h.cfg.TouchInterval {
		select {
		case h.idle <- id:
		default:
		}
	}
}

// urgent reports whether a session's heartbeat should be sent to the voters now rather than with
// the regular batch. That applies to a session that owns ephemeral znodes and was not renewed
// recently. The server withholds responses from such a client once its last renewal is a third of
// the timeout old, which is also when an idle client pings.
func (h *heartbeats) urgent(id tiers.SessionID) bool {
	info, status := h.tree.Session(id)
	return status == tree.SessionLive && info.Ephemerals > 0 &&
		time.Since(h.times.lastRenewed(id)) > info.Timeout/6
}

// run sends batches of heartbeats until ctx is canceled.
func (h *heartbeats) run(ctx context.Context) {
	tick := align.NewTicker(h.cfg.TouchInterval)
	defer tick.Stop()
	idle := h.idle // set to nil until resume fires, to limit the rate of checks
	var resume <-chan time.Time
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		case <-h.flush:
		case <-h.lead.changed():
			if h.epoch().leader == "" {
				continue
			}
		case <-resume:
			idle = h.idle
			continue
		case id := <-idle:
			urgent := h.urgent(id)
			for range len(idle) {
				id = <-idle
				urgent = urgent || h.urgent(id)
			}
			idle, resume = nil, time.After(urgentInterval)
			if !urgent {
				continue
			}
		}
		h.send(ctx)
	}
}

// send starts replicating the heartbeats that arrived since the previous batch.
func (h *heartbeats) send(ctx context.Context) {
	// run spaces the batches.
	flow := window.Flow{Base: baseBatches, RoundTrip: h.estimates.minRoundTime()}
	if h.lag.abandonsSessions() || int(h.inFlight.Load()) >= flow.Size() {
		return
	}
	origin := h.self.origin()
	batch := h.times.takeQueued(func(id tiers.SessionID) bool {
		info, status := h.tree.Session(id)
		return status == tree.SessionLive && info.Host == origin
	})
	if len(batch) == 0 {
		return
	}
	h.inFlight.Add(1)
	h.work.Go(func() {
		defer h.inFlight.Add(-1)
		h.replicate(ctx, batch)
	})
}

// replicate sends a batch to the voters, and records which sessions were renewed.
func (h *heartbeats) replicate(ctx context.Context, batch map[tiers.SessionID]time.Time) {
	now := time.Now()
	lines := make([]heartbeat, 0, len(batch))
	for id, at := range batch {
		lines = append(lines, heartbeat{Session: id, Age: now.Sub(at).Milliseconds()})
	}
	refused, err := h.confirm(ctx, lines, now)
	if err != nil {
		h.log.Debug("no quorum acknowledged session heartbeats", "sessions", len(lines), "err", err)
		// Requeue the heartbeats with their original times.
		h.times.putBack(batch)
		return
	}
	for _, id := range refused {
		delete(batch, id)
	}
	h.times.renew(batch)
	h.cfg.Renewals.Set()
}

// confirm records heartbeats, whose ages count from now, at this member and at the voters. If it
// succeeds, all their sessions are renewed except the refused ones.
func (h *heartbeats) confirm(
	ctx context.Context, lines []heartbeat, now time.Time,
) (refused []tiers.SessionID, err error) {
	own := h.acknowledge(lines, now)
	body, err := wire.Marshal(lines)
	if err != nil {
		return nil, fmt.Errorf("encode session heartbeats: %w", err)
	}
	return h.renew(ctx, body, own)
}

// heartbeatReply is a voter's response to a batch of session heartbeats. Term is the voter's
// current term, and Refused lists the sessions that it does not renew. If the voter leads that
// term, Electorate is the hash of its set of voters.
type heartbeatReply struct {
	_msgpack   struct{} `msgpack:",as_array"`
	Term       uint64
	Leads      bool
	Refused    []tiers.SessionID
	Electorate uint64
}

// handle records and acknowledges a batch of heartbeats from another member.
func (h *heartbeats) handle(body []byte) ([]byte, error) {
	var batch []heartbeat
	if err := wire.Unmarshal(body, &batch); err != nil {
		return nil, fmt.Errorf("malformed heartbeats: %w", err)
	}
	r := h.acknowledge(batch, time.Now())
	return wire.Marshal(&r)
}

// acknowledge records a batch of heartbeats from any member, including this one, and returns the
// response.
func (h *heartbeats) acknowledge(batch []heartbeat, now time.Time) heartbeatReply {
	term := h.leaderTerm()
	refused := h.record(batch, now, term)
	// Refuse to renew sessions that have ended, which the member that sent their heartbeats may not
	// know yet. Check this after recording the batch: recording refuses an expiring session only
	// until the local tree has applied its expiry.
	for _, x := range batch {
		if _, status := h.tree.Session(x.Session); status == tree.SessionEnded {
			h.times.forget(x.Session)
			refused = append(refused, x.Session)
		}
	}
	// Read the term for the reply only after recording the heartbeats. A later leader accepts this
	// voter's heartbeat times only once the voter has entered that leader's term, so the times that
	// it gets will include these heartbeats.
	if e := voterSetHash(votersOf(h.configuration())); term != 0 && h.leaderTerm() == term {
		return heartbeatReply{Term: term, Leads: true, Refused: refused, Electorate: e}
	}
	return heartbeatReply{Term: h.raft.CurrentTerm(), Refused: refused}
}

// renewal collects the voters' responses to one batch of heartbeats. voterSet is the hash of the
// voters to which the batch was sent.
type renewal struct {
	need     int
	voterSet uint64
	answers  []heartbeatReply
	refused  []tiers.SessionID // by any of the answers
}

// add records a voter's response to a batch of session heartbeats. ok is true once a quorum in one
// term, including its leader, has responded. All sessions in the batch are then renewed, except
// those that a voter refused.
func (r *renewal) add(a heartbeatReply) (refused []tiers.SessionID, ok bool) {
	r.answers, r.refused = append(r.answers, a), append(r.refused, a.Refused...)
	for _, leader := range r.answers {
		if !leader.Leads || leader.Electorate != r.voterSet {
			continue
		}
		same := 0
		for _, x := range r.answers {
			same += boolInt(x.Term == leader.Term)
		}
		if same >= r.need {
			return r.refused, true
		}
	}
	return nil, false
}

// renew sends a batch of session heartbeats to the other voters and waits until a quorum that
// includes the leader has acknowledged it. The caller supplies this member's own response. renew
// returns the sessions that a voter refused to renew.
func (h *heartbeats) renew(
	ctx context.Context, body []byte, own heartbeatReply,
) (refused []tiers.SessionID, err error) {
	moved := h.lead.changed()
	voters, self := h.voters()
	r := &renewal{need: (len(voters)+boolInt(self))/2 + 1, voterSet: voterSetHash(voters)}
	if self {
		r.voterSet = voterSetHash(append(slices.Clone(voters), h.cfg.Name))
		if refused, ok := r.add(own); ok {
			return refused, nil
		}
	}
	replies := make(chan reply, 2*len(voters))
	for _, v := range voters {
		h.request(v, methodHeartbeats, body, replies)
	}
	expected := len(voters) + h.relayToLeader(voters, body, replies)
	var counted []string // the leader can respond on several paths
	timeout := time.NewTimer(h.peerTimeout())
	defer timeout.Stop()
	var last error
	for range expected {
		select {
		case x := <-replies:
			var a heartbeatReply
			if x.err == nil {
				x.err = wire.Unmarshal(x.body, &a)
			}
			if x.err != nil {
				last = x.err
				continue
			}
			if slices.Contains(counted, x.from) {
				continue
			}
			counted = append(counted, x.from)
			if refused, ok := r.add(a); ok {
				return refused, nil
			}
			if len(r.answers) == r.need {
				// A quorum has responded, but not the leader. Shorten the timeout, so that the
				// heartbeats are sent again.
				timeout.Reset(h.extended(h.cfg.Heartbeat))
			}
		case <-moved:
			return nil, errLeaderChanged
		case <-timeout.C:
			return nil, fmt.Errorf(
				"timed out waiting for the leader and a quorum to confirm session heartbeats: %w",
				errors.Join(errNoLeader, last),
			)
		case <-ctx.Done():
			return nil, ctxerr.Of(ctx)
		}
	}
	return nil, fmt.Errorf("the leader and a quorum did not acknowledge the session heartbeats: %w",
		errors.Join(errNoLeader, last))
}
