package strong

import (
	"context"
	"encoding/binary"
	"errors"
	"slices"
	"time"

	"github.com/hashicorp/raft"
)

// readIndex finds a commit index that covers everything acknowledged before the question, by a read
// round. That is shared by all reads that wait when it begins, costs no log entry and trusts no
// clock:
//
//   - The leader serves read rounds only in a term whose term-start it has committed, so its commit
//     index covers all earlier terms.
//   - It takes the commit index, then asks the voters for their current term. A voter persists a
//     higher term before it votes, and terms only grow: when a majority, the leader included, still
//     is in the leader's own term after the question was sent, no later leader had been elected at
//     that moment, and nothing beyond the index had been acknowledged by anyone else.
//   - Only voters count, of the leader's latest configuration.
//
// A follower asks the leader for the result of such a round, and answers from its own tree once it
// has applied the index. It sends its own term with the question: that is as good as its answer to
// the leader's question, as it was in that term after its reads had come. Where the two are a
// majority, the leader asks nobody else (docs/adr/0017).
type readIndex struct {
	*engine
	// join has f told the result of the next read round.
	join func(deadline time.Time, f func(index uint64, err error))
	// ofMajority returns when a majority of the voters still is in that term.
	confirmTerm func(ctx context.Context, moved <-chan struct{}, term uint64) error
}

func newReadIndex(
	e *engine, join func(deadline time.Time, f func(index uint64, err error)),
) *readIndex {
	x := &readIndex{engine: e, join: join}
	x.confirmTerm = x.pollTerms
	return x
}

// find runs one read round, here or at the leader. It is given up when moved is closed, at the next
// change of leader: one that has fallen silent is not waited for once there is another.
func (x *readIndex) runRound(ctx context.Context, moved <-chan struct{}) (uint64, error) {
	if x.raft.State() == raft.Leader {
		return x.confirm(ctx, moved)
	}
	leader := x.epoch().leader
	if leader == "" || leader == x.cfg.Name {
		return 0, errNoLeader
	}
	b, err := x.callPeer(ctx, moved, leader, methodReadIndex, x.requestBody())
	if err != nil {
		return 0, err
	}
	if len(b) < 8 { // later versions may say more
		return 0, errors.New("malformed read index")
	}
	return binary.BigEndian.Uint64(b), nil
}

// vouch returns what a follower sends with the question: its term (8 bytes) and its name. Earlier
// versions send nothing, and don't look at it.
func (x *readIndex) requestBody() []byte {
	b := make([]byte, 0, 8+len(x.cfg.Name))
	return append(binary.BigEndian.AppendUint64(b, x.raft.CurrentTerm()), x.cfg.Name...)
}

// vouched is the leader's part. ok is false when a read round is needed.
func (x *readIndex) confirmByRequest(body []byte) (index uint64, ok bool) {
	// The term first: an index from before its term-start may not cover all earlier terms.
	if len(body) <= 8 || x.leaderTerm() != binary.BigEndian.Uint64(body) {
		return 0, false
	}
	index = x.raft.CommitIndex()
	voters, self := x.voters()
	return index, self && len(voters) <= 2 && slices.Contains(voters, string(body[8:]))
}

// confirm runs a read round at the leader.
func (x *readIndex) confirm(ctx context.Context, moved <-chan struct{}) (uint64, error) {
	term := x.leaderTerm()
	if term == 0 {
		return 0, errNoLeader
	}
	index := x.raft.CommitIndex()
	if err := x.confirmTerm(ctx, moved, term); err != nil {
		return 0, err
	}
	if x.leaderTerm() != term {
		return 0, errNoLeader
	}
	return index, nil
}

func (x *readIndex) pollTerms(ctx context.Context, moved <-chan struct{}, term uint64) error {
	return x.callQuorum(ctx, moved, methodTerm, nil, func(_ string, b []byte) bool {
		return len(b) >= 8 && binary.BigEndian.Uint64(b) == term
	})
}

// serve answers a follower's readers; see vouch. If it needs a read round, they share the
// leader's next one.
func (x *readIndex) serve(ctx context.Context, body []byte) ([]byte, error) {
	if x.leaderTerm() == 0 {
		return nil, errNoLeader
	}
	if index, ok := x.confirmByRequest(body); ok {
		return binary.BigEndian.AppendUint64(nil, index), nil
	}
	type outcome struct {
		index uint64
		err   error
	}
	ch := make(chan outcome, 1)
	x.join(time.Now().Add(4*x.cfg.Heartbeat), func(index uint64, err error) {
		ch <- outcome{index, err}
	})
	select {
	case o := <-ch:
		return binary.BigEndian.AppendUint64(nil, o.index), o.err
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
}
