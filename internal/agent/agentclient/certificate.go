package agentclient

import (
	"context"

	"github.com/strata-coord/strata/internal/agent/protocol"
	"github.com/strata-coord/strata/internal/certs"
	"github.com/strata-coord/strata/internal/peernet"
)

// presentRenewals sends each new certificate of the client to the member or relay on l, so that it
// stops reporting the previous one as expiring. ctx must be canceled when l closes.
func (c *Client) presentRenewals(ctx context.Context, l *protocol.Link) {
	peernet.PresentRenewals(ctx, l.Conn(), c.log.With("peer", l.Addr), func(chain [][]byte) error {
		var result protocol.RenewalResult
		_, err := c.rpc.roundTrip(ctx, l, protocol.KindRenew, &protocol.Renewal{Chain: chain}, &result)
		switch {
		case err != nil:
			return err
		case result.OtherSubject:
			return certs.ErrOtherSubject
		case result.Rejection != "":
			return &peernet.Refusal{Text: result.Rejection}
		}
		return nil
	})
}
