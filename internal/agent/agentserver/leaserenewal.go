package agentserver

import (
	"time"

	"github.com/strata-coord/strata/internal/agent/protocol"
	"github.com/strata-coord/strata/internal/sideband"
	"github.com/strata-coord/strata/internal/wire"
	"github.com/strata-coord/strata/tiers"
)

// renewLease handles KindRenewLease. The session is not attached, so the password is the only
// authorization, even for a trusted agent. Config.Renewer verifies it.
func (ac *agentConn) renewLease(f protocol.Frame) error {
	var q protocol.LeaseRenewal
	if err := wire.Unmarshal(f.Body, &q); err != nil {
		return err
	}
	if err := ac.admit(&f); err != nil {
		return err
	}
	ac.work.Go(func() {
		defer ac.finish(&f)
		valid, err := ac.cfg.Renewer.RenewLease(ac.ctx, sideband.LeaseRenewal{
			ID: tiers.SessionID(q.Session), Password: q.Password,
			Timeout: time.Duration(q.Timeout), Seen: tiers.Zxid(q.Seen),
		})
		ac.respondTo(&f, 100, func() any {
			return &protocol.LeaseRenewalResponse{Err: protocol.EncodeError(err), For: int64(valid)}
		})
	})
	return nil
}
