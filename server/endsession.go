package server

import (
	"context"

	"github.com/strata-coord/strata/internal/admin"
	"github.com/strata-coord/strata/tiers"
)

// endSession implements DELETE /v1/sessions/{id}.
func (v *memberBackend) endSession(
	ctx context.Context, id tiers.SessionID, wait bool,
) (admin.SessionEnd, error) {
	node, err := v.opened()
	if err != nil {
		return admin.SessionEnd{}, err
	}
	end, err := node.EndSession(ctx, id, wait)
	if err != nil {
		return admin.SessionEnd{}, err
	}
	return admin.SessionEnd{
		Session: id.String(), Ended: end.Ended, RemainingMS: end.Remaining.Milliseconds(),
		Ephemerals: append([]string{}, end.Ephemerals...), EphemeralCount: end.EphemeralCount,
	}, nil
}
