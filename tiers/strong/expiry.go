package strong

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/strata-coord/strata/internal/wire"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/internal/tree"
)

// One entry ends no more sessions, and none beyond so many ephemerals: nobody writes meanwhile.
const (
	expiryLimit      = 1024
	expiryEphemerals = 4096
)

// expiry ends, as the leader and through the log, the sessions that nobody has heard of for their
// timeout.
//
// A leader expires nobody on its own word: it asks the voters what they have heard of the
// candidates, and goes on only with the answers of a majority that is still in its term. So a new
// leader needs no grace for what it didn't hear, and a leader that is cut off, or slow, expires
// nobody.
type expiry struct {
	*engine
	tree  *tree.Tree
	times *sessionTimes
	clock func() time.Time // a monotonic one
	// ask adds to this member's knowledge that of a majority; see askHeard.
	confirm func(context.Context, []tree.SessionInfo) error
}

func newExpiry(e *engine, t *tree.Tree, times *sessionTimes) *expiry {
	x := &expiry{engine: e, tree: t, times: times, clock: time.Now}
	x.confirm = x.queryVoters
	return x
}

// run looks for silent sessions until ctx ends.
func (x *expiry) run(ctx context.Context) {
	tick := time.NewTicker(x.cfg.TouchInterval)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
			for x.leaderTerm() != 0 && x.expireBatch(ctx) {
			}
		}
	}
}

// once expires what one entry may end. more: others may be due.
func (x *expiry) expireBatch(ctx context.Context) (more bool) {
	due, more := x.candidates()
	if len(due) == 0 {
		return false
	}
	if err := x.confirm(ctx, due); err != nil {
		x.log.Warn(
			"sessions are silent, but none is expired: too few voters say what they have heard",
			"sessions", len(due), "err", err,
		)
		return false
	}
	var xs []tree.Expiry
	for _, info := range due { // nobody else: only of these a majority was asked
		if !x.times.markExpiring(info.ID, info.Timeout, x.clock()) {
			continue
		}
		xs = append(xs, tree.Expiry{Session: info.ID, Since: info.Since})
		x.log.Info(
			"expires a session", "session", info.ID, "timeout", info.Timeout,
			"ephemerals", info.Ephemerals,
			"silent", time.Since(x.times.lastSeen(info.ID)).Round(time.Millisecond),
		)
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
		x.log.Debug("expiry was not committed", "err", err)
	}
	return more && err == nil
}

// silent returns sessions unheard of for their timeout, as far as this member knows: as many as one
// entry may end.
func (x *expiry) candidates() (due []tree.SessionInfo, more bool) {
	now, ephemerals := x.clock(), 0
	x.tree.EachSession(func(s tree.SessionInfo) bool {
		if now.Sub(x.times.lastSeen(s.ID)) > s.Timeout {
			due = append(due, s)
			ephemerals += s.Ephemerals
		}
		more = len(due) == expiryLimit || ephemerals >= expiryEphemerals
		return !more
	})
	return due, more
}

// heardReply tells how long ago a voter heard of each asked session, and in which term it is.
type lastSeenReply struct {
	_msgpack struct{} `msgpack:",as_array"`
	Term     uint64
	Ages     []int64 // milliseconds, rounded down: a session is never made older than it is
}

// hearing is what voters say of sessions.
type lastSeenTally struct {
	sessions []tree.SessionInfo
	need     int           // a majority
	lastSeen [][]time.Time // by session: when each voter has heard of it last
	n        int           // of the voters that have answered
}

// add adds a voter's answer.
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

// since is the earliest moment since which a majority has not heard of a session. Who has only just
// started may have heard of any before: the others can be enough.
func (h *lastSeenTally) silentSince(i int) time.Time { return h.lastSeen[i][h.need-1] }

// clear tells whether a majority agrees that each session may end.
func (h *lastSeenTally) allExpired(now time.Time) bool {
	for i := range h.sessions {
		if h.n < h.need || now.Sub(h.silentSince(i)) <= h.sessions[i].Timeout {
			return false
		}
	}
	return true
}

// askHeard asks the voters when they have heard of the sessions, and notes since when a majority
// has not.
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
		x.peers.Get(v).Go(methodLastSeen, body, func(b []byte,
			err error) {
			replies <- reply{v, b, err}
		})
	}
	timeout := time.NewTimer(10 * x.cfg.Heartbeat)
	defer timeout.Stop()
	for left := len(voters); left > 0 && !h.allExpired(x.clock()); left-- {
		select {
		case r := <-replies:
			if x.addReply(h, &r, term) && h.n == h.need {
				timeout.Reset(x.cfg.Heartbeat) // others may know better, but not for long
			}
		case <-timeout.C:
			left = 0
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
	if h.n < h.need {
		return fmt.Errorf("%w: %d of %d voters answered, %d are needed", errNoLeader, h.n,
			len(voters)+boolInt(self), h.need)
	}
	for i := range of {
		x.times.observe(of[i].ID, h.silentSince(i))
	}
	return nil
}

// listen adds an answer of a voter that is still in that term, and tells whether it is one.
func (x *expiry) addReply(h *lastSeenTally, from *reply, term uint64) bool {
	var r lastSeenReply
	if from.err != nil {
		return false
	}
	if err := wire.Unmarshal(from.body, &r); err != nil || len(r.Ages) != len(h.sessions) {
		x.log.Error("malformed answer about sessions", "from", from.from, "err", err)
		return false
	}
	if r.Term != term {
		return false
	}
	now := time.Now()
	h.add(func(i int) time.Time { return now.Add(-time.Duration(r.Ages[i]) * time.Millisecond) })
	return true
}

// handleHeard answers a leader's askHeard.
func (x *expiry) handleLastSeen(body []byte) ([]byte, error) {
	if len(body)%8 != 0 {
		return nil, errors.New("malformed list of sessions")
	}
	r := lastSeenReply{Term: x.raft.CurrentTerm()}
	now := time.Now()
	for ; len(body) > 0; body = body[8:] {
		at := x.times.lastSeen(tiers.SessionID(binary.BigEndian.Uint64(body)))
		r.Ages = append(r.Ages, int64(now.Sub(at)/time.Millisecond))
	}
	b, err := wire.Marshal(&r)
	if err != nil {
		return nil, fmt.Errorf("strong: encode what was heard: %w", err)
	}
	return b, nil
}
