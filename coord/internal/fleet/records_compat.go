package fleet

import (
	"context"
	"sync"

	"github.com/strata-coord/strata/coord/internal/membership"
	"github.com/strata-coord/strata/coord/internal/peerrpc"
)

// Instances up to release 0.9.0 neither report Status.Copying nor check it as the leader, and their
// members do not hand over their records. The deployment that upgrades them is therefore safe only
// if the new instances check the voters themselves.

// copyingLevel is the Status.Newest of the first release that reports Status.Copying.
const copyingLevel = 7

// checkCopies completes a leader's verdict that does not cover the voters' copies of the eventual
// tier. It stops querying the voters once it has found them all complete.
func (e *exchange) checkCopies(ctx context.Context, reply *Status) {
	if reply.Again == 0 || reply.Unsettled != "" || reply.CopiesChecked || e.foundCopies {
		return
	}
	var first sync.Once
	voters := e.knownVoters()
	forEachAddress(ctx, voters.addresses(), func(addr string) {
		if name := e.copyingVoterAt(ctx, addr); name != "" {
			first.Do(func() { reply.Unsettled = copyingReason(name) })
		}
	})
	e.foundCopies = reply.Unsettled == ""
}

// copyingVoterAt returns the name of the voter at addr if it is copying, and otherwise "". A voter
// of an older release counts as copying if it is not ready and reports no problem.
func (e *exchange) copyingVoterAt(ctx context.Context, addr string) string {
	x, err := e.exchangeWith(ctx, addr)
	if err != nil || x.Problem != "" {
		return ""
	}
	isCopying := x.Copying
	if x.Newest < copyingLevel {
		isCopying = membership.IsUnready(func(body []byte) ([]byte, error) {
			return peerrpc.Call(ctx, e.instance.dialer, peerrpc.MethodStopState, addr, body)
		})
	}
	if !isCopying {
		return ""
	}
	return x.Name
}
