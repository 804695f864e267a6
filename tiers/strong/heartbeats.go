package strong

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/strata-coord/strata/internal/notify"
	"github.com/strata-coord/strata/internal/wire"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/internal/tree"
)

// heartbeats tells the voters of which sessions their hosts have heard.
//
// Every interval a host sends the heartbeats that came there, with their ages, to all voters: one
// batch, whatever the number of sessions. What a majority of the voters has acknowledged in one
// term, that term's leader among them, is a renewal:
//
//   - The leader of a later term must ask a majority before it expires anyone, and so meets at
//     least one voter that heard of the session before it came to that term.
//   - Majorities of two sets of voters need not meet if more than one change is between them. So a
//     renewal is counted among the voters that its leader knows, and a member that learns of other
//     voters takes all sessions as heard at that moment: see sessionTimes.configured.
//   - The leader of the term itself has neither decided to expire the session nor seen its end, or
//     it would have refused: the entry of a decided expiry may be on its way into the log for long,
//     and then on its way to the host. Entries of earlier leaders are settled when a leader has
//     started its term.
//
// Ages instead of times make it independent of clocks; a receiver errs by the time on the way, in
// the session's favour.
type heartbeats struct {
	*engine
	self  *registration
	tree  *tree.Tree
	times *sessionTimes
	flush notify.Signal // asks for a batch before its time; capacity 1
	// idle has the sessions that sent a heartbeat after a pause; see urgent.
	idle chan tiers.SessionID
	// remember notes a batch; see sessionTimes.hearAll.
	record func(batch []heartbeat, now time.Time, term uint64) (refused []tiers.SessionID)
}

const (
	// maxIdleQueue limits heartbeats.idle. Further heartbeats wait for the next batch.
	maxIdleQueue = 4096
	// urgentInterval is the minimum time between two checks for urgent heartbeats.
	urgentInterval = 10 * time.Millisecond
)

func newHeartbeats(e *engine, r *registration, t *tree.Tree) *heartbeats {
	times := newSessionTimes()
	return &heartbeats{
		engine: e, self: r, tree: t, times: times, flush: notify.NewSignal(),
		idle: make(chan tiers.SessionID, maxIdleQueue), record: times.observeBatch,
	}
}

// sendNow has the next batch sent at once.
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

// urgent reports whether a session's heartbeat should not wait for the regular batch. Output to a
// ZooKeeper client that owns ephemeral znodes is held once its renewal is a third of the timeout
// old, which is also when an idle client pings.
func (h *heartbeats) urgent(id tiers.SessionID) bool {
	info, status := h.tree.Session(id)
	return status == tree.SessionLive && info.Ephemerals > 0 &&
		time.Since(h.times.lastRenewed(id)) > info.Timeout/6
}

// run sends the batches until ctx ends.
func (h *heartbeats) run(ctx context.Context) {
	tick := time.NewTicker(h.cfg.TouchInterval)
	defer tick.Stop()
	idle := h.idle // nil until resume fires
	var resume <-chan time.Time
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		case <-h.flush:
		case <-resume:
			idle = h.idle
			continue
		case id := <-idle:
			urgent := h.urgent(id)
			for range len(idle) {
				id = <-idle
				urgent = urgent || h.urgent(id)
			}
			if idle, resume = nil, time.After(urgentInterval); !urgent {
				continue
			}
		}
		h.send(ctx)
	}
}

// send sends the heartbeats that came since the last batch.
func (h *heartbeats) send(ctx context.Context) {
	origin := h.self.origin()
	batch := h.times.takeQueued(func(id tiers.SessionID) bool {
		info, status := h.tree.Session(id)
		return status == tree.SessionLive && info.Host == origin
	})
	if len(batch) == 0 {
		return
	}
	now := time.Now()
	lines := make([]heartbeat, 0, len(batch))
	for id, at := range batch {
		lines = append(lines, heartbeat{Session: id, Age: now.Sub(at).Milliseconds()})
	}
	own := h.acknowledge(lines, now)
	body, err := wire.Marshal(lines)
	if err != nil {
		h.log.Error("could not encode a batch of heartbeats", "err", err)
		return
	}
	refused, err := h.renew(ctx, body, own)
	if err != nil {
		h.log.Debug("heartbeats not acknowledged by a majority", "sessions", len(lines), "err", err)
		// They go again, with their true ages.
		h.times.putBack(batch)
		return
	}
	for _, id := range refused {
		delete(batch, id)
	}
	h.times.renew(batch)
}

// heartbeatReply answers a batch. The voter is in that term; if it leads it, it has decided to
// expire the refused sessions, and goes by that electorate.
type heartbeatReply struct {
	_msgpack   struct{} `msgpack:",as_array"`
	Term       uint64
	Leads      bool
	Refused    []tiers.SessionID
	Electorate uint64
}

// handle notes the batch of another member.
func (h *heartbeats) handle(body []byte) ([]byte, error) {
	var batch []heartbeat
	if err := wire.Unmarshal(body, &batch); err != nil {
		return nil, fmt.Errorf("malformed heartbeats: %w", err)
	}
	r := h.acknowledge(batch, time.Now())
	return wire.Marshal(&r)
}

// note notes a batch, of this member or another one, and answers it.
func (h *heartbeats) acknowledge(batch []heartbeat, now time.Time) heartbeatReply {
	term := h.leaderTerm()
	refused := h.record(batch, now, term)
	// Behind remember: a session that is being expired is refused there until the tree has its end,
	// which the host may not have yet.
	for _, x := range batch {
		if _, status := h.tree.Session(x.Session); status == tree.SessionEnded {
			h.times.forget(x.Session)
			refused = append(refused, x.Session)
		}
	}
	// The leader of a later term asks a voter about sessions only once that is in the term: so the
	// term is read when all is noted.
	if e := voterSetHash(votersOf(h.configuration())); term != 0 && h.leaderTerm() == term {
		return heartbeatReply{Term: term, Leads: true, Refused: refused, Electorate: e}
	}
	return heartbeatReply{Term: h.raft.CurrentTerm()}
}

// renewal collects the answers to a batch, which was sent to that electorate.
type renewal struct {
	need     int
	voterSet uint64
	answers  []heartbeatReply
}

// add adds an answer. ok: the sessions are renewed, but for the refused ones.
func (r *renewal) add(a heartbeatReply) (refused []tiers.SessionID, ok bool) {
	r.answers = append(r.answers, a)
	for _, leader := range r.answers {
		if !leader.Leads || leader.Electorate != r.voterSet {
			continue
		}
		same := 0
		for _, x := range r.answers {
			same += boolInt(x.Term == leader.Term)
		}
		if same >= r.need {
			return leader.Refused, true
		}
	}
	return nil, false
}

// renew sends a batch to the other voters. own is this member's answer.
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
	type reply struct {
		body []byte
		err  error
	}
	replies := make(chan reply, len(voters))
	for _, v := range voters {
		h.peers.Get(v).Go(methodHeartbeats, body, func(b []byte, err error) {
			replies <- reply{b, err}
		})
	}
	timeout := time.NewTimer(10 * h.cfg.Heartbeat)
	defer timeout.Stop()
	var last error
	for range voters {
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
			if refused, ok := r.add(a); ok {
				return refused, nil
			}
			if len(r.answers) == r.need {
				// Only the leader is missing. The next batch waits behind this one: so not for
				// long.
				timeout.Reset(h.cfg.Heartbeat)
			}
		case <-moved:
			return nil, errLeaderChanged
		case <-timeout.C:
			return nil, fmt.Errorf(
				"no leader and majority of one term answered in time: %w",
				errors.Join(errNoLeader, last),
			)
		case <-ctx.Done():
			return nil, context.Cause(ctx)
		}
	}
	return nil, fmt.Errorf("no leader and majority of one term: %w", errors.Join(errNoLeader, last))
}
