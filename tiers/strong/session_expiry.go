package strong

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/strata-coord/strata/internal/ctxerr"
	"github.com/strata-coord/strata/internal/sessioninfo"
	"github.com/strata-coord/strata/internal/store/tree"
	"github.com/strata-coord/strata/internal/sys/align"
	"github.com/strata-coord/strata/internal/wire"
	"github.com/strata-coord/strata/tiers"
)

// One log entry expires at most expiryLimit sessions, and takes no further session once they own
// expiryEphemerals ephemeral znodes. Applying the entry blocks all other writes.
const (
	expiryLimit      = 1024
	expiryEphemerals = 4096
)

// expiry runs on the leader and commits the expiry of sessions that have sent no heartbeat within
// their timeout.
//
// The leader never expires a session based only on its own records. It first asks the voters when
// they last saw each candidate, and proceeds only with replies from a quorum that is still in its
// term. A new leader therefore learns of the heartbeats that it missed, and a partitioned or slow
// leader cannot expire sessions. Time in which the cluster was unavailable does not count; see
// outages.
type expiry struct {
	*engine
	tree  *tree.Tree
	times *sessionTimes
	clock func() time.Time // must be monotonic
	// confirm asks a quorum of voters when they last saw a heartbeat of each session, and records
	// the results before any session is expired. It is queryVoters except in tests.
	confirm func(context.Context, []tree.SessionInfo) error
	// timeoutStart is outages.timeoutStart, unless a test has replaced it.
	timeoutStart func(seen time.Time) time.Time
}

func newExpiry(e *engine, t *tree.Tree, times *sessionTimes) *expiry {
	x := &expiry{engine: e, tree: t, times: times, clock: time.Now}
	x.confirm = x.queryVoters
	x.timeoutStart = e.outages.timeoutStart
	return x
}

// run periodically expires timed-out sessions until ctx is canceled.
func (x *expiry) run(ctx context.Context) {
	for range align.Ticks(ctx, x.cfg.TouchInterval) {
		for x.leaderTerm() != 0 && x.expireBatch(ctx) {
		}
		x.cfg.Expiries.Flush(x.log)
	}
}

// detectPauses calls sessionTimes.excludePause until ctx is canceled. It is separate from run,
// which can block for longer than an interval.
func (x *expiry) detectPauses(ctx context.Context) {
	tick := align.NewTicker(x.cfg.TouchInterval)
	defer tick.Stop()
	for {
		x.times.excludePause(x.cfg.TouchInterval)
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
	}
}

// expireBatch expires as many timed-out sessions as fit in one log entry. It reports whether more
// sessions may be due.
func (x *expiry) expireBatch(ctx context.Context) (more bool) {
	due, more := x.candidates()
	if len(due) == 0 {
		return false
	}

	if err := x.confirm(ctx, due); err != nil {
		x.log.Warn(
			"cannot expire timed-out sessions: no quorum confirmed their last heartbeats",
			"sessions", len(due), "err", err,
		)
		return false
	}
	x.times.excludePause(x.cfg.TouchInterval)
	x.quorumConfirmed()

	// Check each session again, because the voters may have reported a later heartbeat. Mark it
	// before the proposal, so that it is not renewed while the entry commits.
	var xs []tree.Expiry
	for _, info := range due { // only these sessions were confirmed with a quorum
		if !x.timedOut(&info, x.clock()) || !x.times.markExpiring(info.ID, info.Timeout, x.clock()) {
			continue
		}
		xs = append(xs, tree.Expiry{Session: info.ID, Since: info.Since})
		x.cfg.Expiries.Registered(x.log, sessioninfo.Expiry{
			ID: info.ID, Reason: expiryReason(&info), Timeout: info.Timeout,
			Silent: time.Since(x.times.lastSeen(info.ID)),
		})
	}
	if len(xs) == 0 {
		return false
	}

	err := x.commit(&tree.Entry{Expire: xs})
	switch {
	case err == nil, errors.Is(err, raft.ErrEnqueueTimeout):
		x.times.resolveExpiry(xs, 0)
	default:
		x.times.resolveExpiry(xs, x.raft.CurrentTerm())
	}
	if err != nil {
		x.log.Debug("failed to commit the expiry of timed-out sessions", "err", err)
		return false
	}

	for _, e := range xs { // a session may have moved or closed before the entry was applied
		if _, status := x.tree.Session(e.Session); status == tree.SessionEnded &&
			!x.tree.RecentlyClosed(e.Session) {
			x.cfg.Expiries.Count()
		}
	}
	return more
}

func expiryReason(s *tree.SessionInfo) string {
	if s.Terminating {
		return sessioninfo.ReasonEnded
	}
	return sessioninfo.ReasonSilent
}

// candidates returns sessions that have timed out according to this member's own records, as many
// as one log entry may expire. The boolean reports whether there may be more.
func (x *expiry) candidates() (due []tree.SessionInfo, more bool) {
	now, ephemerals := x.clock(), 0
	for s := range x.tree.EachSession {
		if x.timedOut(&s, now) {
			due = append(due, s)
			ephemerals += s.Ephemerals
		}
		more = len(due) == expiryLimit || ephemerals >= expiryEphemerals
		if more {
			break
		}
	}
	return due, more
}

// timedOut reports whether the session has been silent for its timeout, apart from outages.
// Those do count for a terminating session, whose client needs no time to return.
func (x *expiry) timedOut(s *tree.SessionInfo, now time.Time) bool {
	seen := x.times.lastSeen(s.ID)
	return now.Sub(seen) > s.Timeout &&
		(s.Terminating || now.Sub(x.timeoutStart(seen)) > s.Timeout)
}

// lastSeenReply holds a voter's current term and the age of its latest heartbeat for each queried
// session.
type lastSeenReply struct {
	_msgpack struct{} `msgpack:",as_array"`
	Term     uint64
	Ages     []int64 // milliseconds, rounded down so that a session never expires early
}

// lastSeenTally collects the voters' last heartbeat times for a set of sessions.
type lastSeenTally struct {
	sessions []tree.SessionInfo
	need     int           // size of a quorum
	lastSeen [][]time.Time // for each session, the voters' heartbeat times in ascending order
	n        int           // number of voters that have replied
}

// add records one voter's reply. The callback returns that voter's last heartbeat time for session
// i.
func (h *lastSeenTally) add(heard func(i int) time.Time) {
	if h.lastSeen == nil {
		h.lastSeen = make([][]time.Time, len(h.sessions))
	}
	for i := range h.sessions {
		at := heard(i)
		j, _ := slices.BinarySearchFunc(h.lastSeen[i], at, time.Time.Compare)
		h.lastSeen[i] = slices.Insert(h.lastSeen[i], j, at)
	}
	h.n++
}

// silentSince returns the earliest time after which a quorum of voters saw no heartbeat for session
// i. A voter that just restarted reports its start time for every session, but it does not delay
// expiry if the other voters form a quorum.
func (h *lastSeenTally) silentSince(i int) time.Time { return h.lastSeen[i][h.need-1] }

// allExpired reports whether a quorum agrees that every session in the tally has timed out.
func (h *lastSeenTally) allExpired(now time.Time) bool {
	for i := range h.sessions {
		if h.n < h.need || now.Sub(h.silentSince(i)) <= h.sessions[i].Timeout {
			return false
		}
	}
	return true
}

// queryVoters asks the voters when they last saw each session, and records for each session the
// time after which a quorum saw no heartbeat. It fails unless a quorum replies in the leader's
// term.
func (x *expiry) queryVoters(ctx context.Context, of []tree.SessionInfo) error {
	term := x.leaderTerm()
	if term == 0 {
		return errNoLeader
	}

	var body []byte
	for _, s := range of {
		body = binary.BigEndian.AppendUint64(body, uint64(s.ID))
	}
	voters, self := x.voters()
	h := &lastSeenTally{sessions: of, need: (len(voters)+boolInt(self))/2 + 1}
	if self {
		h.add(func(i int) time.Time { return x.times.lastSeen(of[i].ID) })
	}
	replies := make(chan reply, len(voters))
	for _, v := range voters {
		x.request(v, methodLastSeen, body, replies)
	}

	timeout := time.NewTimer(x.peerTimeout())
	defer timeout.Stop()
	for left := len(voters); left > 0 && !h.allExpired(x.clock()); left-- {
		select {
		case r := <-replies:
			if x.addReply(h, &r, term) && h.n == h.need {
				timeout.Reset(x.cfg.Heartbeat) // wait briefly for the remaining voters
			}
		case <-timeout.C:
			left = 0
		case <-ctx.Done():
			return ctxerr.Of(ctx)
		}
	}
	if h.n < h.need {
		return fmt.Errorf("%w: %d of %d voters responded, but a quorum is %d", errNoLeader, h.n,
			len(voters)+boolInt(self), h.need)
	}

	for i := range of {
		x.times.observe(of[i].ID, h.silentSince(i))
	}
	return nil
}

// addReply adds a voter's reply to h if it is valid and from the given term, and reports whether it
// did.
func (x *expiry) addReply(h *lastSeenTally, from *reply, term uint64) bool {
	var r lastSeenReply
	if from.err != nil {
		return false
	}
	if err := wire.Unmarshal(from.body, &r); err != nil || len(r.Ages) != len(h.sessions) {
		x.log.Error("malformed response to a session heartbeat query",
			"from", from.from, "err", err)
		return false
	}
	if r.Term != term {
		return false
	}
	now := time.Now()
	h.add(func(i int) time.Time { return now.Add(-time.Duration(r.Ages[i]) * time.Millisecond) })
	return true
}

// handleLastSeen tells the leader how long ago this voter last saw a heartbeat for each session
// that the leader is about to expire.
func (x *expiry) handleLastSeen(body []byte) ([]byte, error) {
	if len(body)%8 != 0 {
		return nil, errors.New("received a malformed list of sessions from another member")
	}
	x.times.excludePause(x.cfg.TouchInterval)
	r := lastSeenReply{Term: x.raft.CurrentTerm()}
	now := time.Now()
	for ; len(body) > 0; body = body[8:] {
		at := x.times.lastSeen(tiers.SessionID(binary.BigEndian.Uint64(body)))
		r.Ages = append(r.Ages, int64(now.Sub(at)/time.Millisecond))
	}
	b, err := wire.Marshal(&r)
	if err != nil {
		return nil, fmt.Errorf("strong: encode session heartbeat times: %w", err)
	}
	return b, nil
}
