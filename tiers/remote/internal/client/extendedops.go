package client

import (
	"context"
	"errors"
	"fmt"

	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/remote/internal/protocol"
)

// sendsExtendedOps reports whether the client may send extended operations on a route with the
// given contract. The member then decides, because only it knows the feature level.
//
// Members of release 0.3.0 would pass these operations to a custom tier unchecked. Their replicated
// tree rejects them, so a write to it may be resent to such a member.
func (c *Client) sendsExtendedOps(route *tiers.Contract) bool {
	return route.ReplicatedZxids && !c.noExtended.Load()
}

// checkExtendedOps returns the index and the error of an extended operation that must not be sent.
func (c *Client) checkExtendedOps(txn *tiers.Txn) (int, error) {
	for i := range txn.Ops {
		if op := &txn.Ops[i]; op.Kind.IsExtended() {
			route := c.Contract(op.Path)
			if _, err := route.Refusal(&tiers.Txn{Ops: txn.Ops[i : i+1]}); err != nil {
				return i, err
			}
		}
	}
	return 0, nil
}

// rebuildGet reconstructs the result of a get in an applied transaction whose response was lost.
// The cluster does not record that result, so it is known only if the znode still exists and
// neither the transaction nor a later one has changed its data.
func (rc *recovery) rebuildGet(
	ctx context.Context, w *write, o *protocol.Outcome, path string,
) (tiers.Result, error) {
	var got protocol.Response
	q := &protocol.Query{
		Path: path, Want: uint8(tiers.WantData), AtLeast: o.Zxid, Caller: w.record.Caller,
	}
	if _, err := rc.c.rpc.roundTrip(ctx, rc.link, protocol.KindRead, q, &got); err != nil {
		return tiers.Result{}, fmt.Errorf("%w: %w", errSettleInterrupted, err)
	}
	if got.Err.Decode() != nil || got.View.Stat.Mzxid >= o.Zxid {
		return tiers.Result{}, &tiers.UnknownOutcomeError{
			Cause: errors.New("applied, but the value that it read from " + path + " was lost"),
			Write: o.Write.Decode(),
		}
	}
	return tiers.Result{Path: path, Stat: got.View.Stat.Decode(), Data: &got.View.Data}, nil
}
