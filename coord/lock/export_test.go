package lock

import (
	"time"

	"github.com/strata-coord/strata/tiers"
)

// Created returns the zxid that created the participant's znode.
func (in *Inside) Created() tiers.Zxid { return in.held.claim.created }

// Round returns the zxid that created the "ready" znode of the participant's round.
func (in *Inside) Round() tiers.Zxid { return in.round }

// SetTermEnd moves the end of a lease's term without waking the goroutine that waits for it.
func (h *Held) SetTermEnd(at time.Time) { h.claim.termEnds.Store(&at) }
