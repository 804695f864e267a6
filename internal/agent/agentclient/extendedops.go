package agentclient

import (
	"context"
	"errors"
	"fmt"

	"github.com/strata-coord/strata/internal/agent/protocol"
	"github.com/strata-coord/strata/tiers"
)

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
	if got.Err.Decode() != nil || got.View.Stat.Mzxid >= tiers.Zxid(o.Zxid) {
		return tiers.Result{}, &tiers.UnknownOutcomeError{
			Cause: errors.New("applied, but the value that it read from " + path + " was lost"),
			Write: o.Write.Decode(),
		}
	}
	return tiers.Result{Path: path, Stat: got.View.Stat, Data: &got.View.Data}, nil
}
