package agentclient

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/strata-coord/strata/internal/agent/protocol"
	"github.com/strata-coord/strata/internal/sideband"
	"github.com/strata-coord/strata/tiers"
)

var errAttachToRenew = fmt.Errorf("%w: the member renews only attached sessions", errors.ErrUnsupported)

var _ sideband.LeaseRenewer = (*Client)(nil)

// RenewLease implements sideband.LeaseRenewer. The request is not resent after a failover, because
// the next member may not support it.
func (c *Client) RenewLease(ctx context.Context, r sideband.LeaseRenewal) (time.Duration, error) {
	c.rpc.mu.Lock()
	l, supported := c.rpc.link, c.rpc.memberRenewsLeases
	c.rpc.mu.Unlock()
	switch {
	case l == nil:
		return 0, sessionError(errConnLost)
	case !supported:
		return 0, sessionError(errAttachToRenew)
	}

	q := &protocol.LeaseRenewal{
		Session: int64(r.ID), Password: r.Password, Timeout: int64(r.Timeout), Seen: int64(r.Seen),
	}
	var response protocol.LeaseRenewalResponse
	if _, err := c.rpc.roundTrip(ctx, l, protocol.KindRenewLease, q, &response); err != nil {
		return 0, sessionError(fmt.Errorf("%w: the member has not confirmed the renewal: %w",
			tiers.ErrUnavailable, err))
	}
	err := response.Err.Decode()
	if errors.Is(err, tiers.ErrClosed) { // the member is stopping, but this client is not
		err = errConnLost
	}
	if err != nil {
		return 0, sessionError(err)
	}
	return time.Duration(response.For), nil
}
