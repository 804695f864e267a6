package strong

import (
	"context"
	"encoding/binary"
	"fmt"
	"hash/fnv"
	"slices"
	"time"

	"github.com/strata-coord/strata/internal/ctxerr"
)

// callPeer sends an RPC to the named member. It fails after peerTimeout, or when the given
// channel is closed to signal a leader change.
func (e *engine) callPeer(
	ctx context.Context, moved <-chan struct{}, name string, method byte, body []byte,
) ([]byte, error) {
	replies := make(chan reply, 1)
	e.request(name, method, body, replies)
	timeout := time.NewTimer(e.peerTimeout())
	defer timeout.Stop()
	select {
	case r := <-replies:
		return r.body, r.err
	case <-timeout.C:
		return nil, fmt.Errorf("request to member %s timed out", name)
	case <-moved:
		return nil, errLeaderChanged
	case <-ctx.Done():
		return nil, ctxerr.Of(ctx)
	}
}

type reply struct {
	from string
	body []byte
	err  error
}

// request sends an RPC whose reply goes to a channel with enough capacity.
func (e *engine) request(name string, method byte, body []byte, replies chan<- reply) {
	e.peers.Get(name).Go(method, body, func(b []byte, err error) { replies <- reply{name, b, err} })
}

// callQuorum sends an RPC to all other voters and returns nil as soon as the callback has accepted
// responses from a quorum. This member counts toward the quorum if it is a voter. The callback is
// never called concurrently. callQuorum fails when the optional channel is closed to signal a
// leader change.
func (e *engine) callQuorum(
	ctx context.Context, moved <-chan struct{}, method byte, body []byte,
	ok func(from string, b []byte) bool,
) error {
	voters, self := e.voters()
	need := (len(voters)+boolInt(self))/2 + 1
	have := boolInt(self)
	if have >= need {
		return nil
	}

	replies := make(chan reply, len(voters))
	for _, v := range voters {
		e.request(v, method, body, replies)
	}

	timeout := time.NewTimer(e.peerTimeout())
	defer timeout.Stop()
	var last error
	for range voters {
		select {
		case r := <-replies:
			switch {
			case r.err != nil:
				last = fmt.Errorf("%s: %w", r.from, r.err)
			case ok(r.from, r.body):
				have++
				if have >= need {
					return nil
				}
			default:
				last = fmt.Errorf("voter %s is in a different term than this member", r.from)
			}
		case <-timeout.C:
			return fmt.Errorf(
				"%d of %d voters responded in time, but a quorum is %d",
				have, len(voters)+boolInt(self),
				need,
			)
		case <-moved:
			return errLeaderChanged
		case <-ctx.Done():
			return ctxerr.Of(ctx)
		}
	}
	return fmt.Errorf(
		"%d of %d voters confirmed the request, but a quorum is %d: %w", have, len(voters)+boolInt(self), need, last,
	)
}

// voterSetHash returns a hash that identifies a set of voters regardless of their order.
func voterSetHash(names []string) uint64 {
	h := fnv.New64a()
	for _, name := range slices.Sorted(slices.Values(names)) {
		h.Write([]byte(name + "\x00")) // never fails
	}
	return h.Sum64()
}

// handleTerm returns this member's current term, which the leader needs for a ReadIndex round.
func (e *engine) handleTerm([]byte) ([]byte, error) {
	return binary.BigEndian.AppendUint64(nil, e.raft.CurrentTerm()), nil
}
