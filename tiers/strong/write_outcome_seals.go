package strong

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/strata-coord/strata/internal/store/tree"
	"github.com/strata-coord/strata/internal/wire"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/strong/internal/order"
)

// seals resolves writes whose outcome is unknown. It looks up whether a write was applied and, if
// not, can commit a seal, which guarantees that the write never will be.
type seals struct {
	*engine
	tree   *tree.Tree
	gate   *sealGate
	self   *registration
	outbox *order.Outbox
	sync   func(context.Context) error // waits until all acknowledged writes are applied locally
}

var errNotSealed = errors.New("cannot give a final outcome for the write: too many unapplied writes have been looked up")

// settle looks up the outcome of a write with the callback, after catching up with the leader. If
// the write could still be applied and the caller wants a final answer, it commits log entries that
// block the write permanently.
func (sl *seals) settle(
	ctx context.Context, settle bool, lookup func() (tiers.Outcome, []tree.Sealing),
) (tiers.Outcome, error) {
	fail := func(err error) (tiers.Outcome, error) {
		return tiers.Outcome{}, &tiers.OpError{Op: "outcome", Err: err}
	}
	// Loop, because the session may reconnect while the write is being blocked, and it must then be
	// blocked on the new connection too.
	var committed []tree.Sealing
	for {
		if err := sl.sync(ctx); err != nil {
			return fail(err)
		}
		o, missing := lookup()
		if o.Fate != tiers.FateOpen || !settle {
			return o, nil
		}
		for _, s := range missing {
			if slices.Contains(committed, s) {
				return fail(errNotSealed)
			}
			if s.Write != (tiers.WriteID{}) {
				if err := sl.checkIssued(ctx, s.Write); err != nil {
					return fail(err)
				}
			}
			if err := sl.commitSeal(ctx, s); err != nil {
				return fail(err)
			}
		}
		committed = missing
	}
}

// checkIssued rejects a write ID that has not been issued yet, because blocking that ID would make
// a future write fail. The check is skipped if the member that issues the ID is unreachable.
func (sl *seals) checkIssued(ctx context.Context, id tiers.WriteID) error {
	incarnation, last := sl.self.incarnation, sl.outbox.Given()
	if id.Member != sl.self.number.Load() {
		origin, known := sl.tree.Member(id.Member)
		if !known {
			return fmt.Errorf("%w: the write ID refers to member number %d, which does not exist", tiers.ErrBadArguments, id.Member)
		}
		callCtx, cancel := context.WithTimeout(ctx, sl.extended(5*sl.cfg.Heartbeat))
		defer cancel()
		b, err := sl.peers.Get(origin.Name).Call(callCtx, methodLastWrite, nil)
		if err != nil || len(b) < 12 {
			return nil
		}
		incarnation, last = binary.BigEndian.Uint32(b), binary.BigEndian.Uint64(b[4:])
	}
	if id.Incarnation > incarnation || id.Incarnation == incarnation && id.Number > last {
		return fmt.Errorf("%w: the write ID %v was never issued", tiers.ErrBadArguments, id)
	}
	return nil
}

// sealRequest asks the leader to block a write so that it is never applied. It is the wire form of
// a tree.Sealing.
type sealRequest struct {
	_msgpack            struct{} `msgpack:",as_array"`
	Member, Incarnation uint32
	Number              uint64
	Session             int64
	Request             uint64
}

// commitSeal has the leader commit a log entry that blocks a write so that it is never applied. It
// retries across leader changes until Config.Patience has passed or ctx is canceled.
func (sl *seals) commitSeal(ctx context.Context, s tree.Sealing) error {
	body, err := wire.Marshal(
		&sealRequest{
			Member: s.Write.Member, Incarnation: s.Write.Incarnation, Number: s.Write.Number,
			Session: int64(s.Session), Request: uint64(s.Request),
		},
	)
	if err != nil {
		return fmt.Errorf("encode a seal: %w", err)
	}
	ctx, cancel := context.WithTimeout(ctx, sl.cfg.Patience)
	defer cancel()
	for {
		moved := sl.lead.changed()
		switch leader := sl.epoch().leader; {
		case sl.leaderTerm() != 0:
			err = sl.gate.commit(s)
		case leader == "" || leader == sl.cfg.Name:
			err = errNoLeader
		default:
			_, err = sl.peers.Get(leader).Call(ctx, methodSeal, body)
		}
		if err == nil {
			return nil
		}
		select {
		case <-moved:
		case <-time.After(sl.cfg.Heartbeat):
		case <-ctx.Done():
			return sl.unavailableAfter(err)
		}
	}
}

// handle serves another member's request to block a write so that it is never applied. It fails
// unless this member is the leader.
func (sl *seals) handle(body []byte) error {
	var s sealRequest
	if err := wire.Unmarshal(body, &s); err != nil {
		return fmt.Errorf("malformed seal: %w", err)
	}
	if sl.raft.State() != raft.Leader {
		return errNoLeader
	}
	return sl.gate.commit(tree.Sealing{
		Write:   tiers.WriteID{Member: s.Member, Incarnation: s.Incarnation, Number: s.Number},
		Session: tiers.SessionID(s.Session), Request: tiers.RequestID(s.Request),
	})
}

// handleLastWrite tells another member which write IDs this member has issued. The response is its
// incarnation (4 bytes) and the number of its latest write (8 bytes).
func (sl *seals) handleLastWrite([]byte) ([]byte, error) {
	b := binary.BigEndian.AppendUint32(nil, sl.self.incarnation)
	return binary.BigEndian.AppendUint64(b, sl.outbox.Given()), nil
}
