package sharding

import (
	"context"
	"time"

	"github.com/strata-coord/strata/coord/lock"
	"github.com/strata-coord/strata/internal/lease/leasectx"
	"github.com/strata-coord/strata/internal/recipe/steps"
	"github.com/strata-coord/strata/internal/retry"
	"github.com/strata-coord/strata/session"
	"github.com/strata-coord/strata/tiers"
)

// term is one member's tenure as the coordinator.
type term struct {
	session *session.Session
	tier    tiers.Tier // a view of the session's tier; see steps.Consistent
	znode   string     // exists only during the tenure
	since   time.Time  // when the member obtained the session
}

// commit applies ops atomically, unless the term has ended.
func (t term) commit(ctx context.Context, ops ...tiers.Op) (tiers.Receipt, error) {
	fenced := append([]tiers.Op{steps.Check(t.znode)}, ops...)
	return tiers.Do(ctx, t.tier, tiers.Txn{Session: t.session.ID(), Ops: fenced})
}

// lead campaigns to become the coordinator, and coordinates whenever it wins, until ctx is done.
// After an error it resigns, so that a member with a better connection can take over.
func (m *Member) lead(ctx context.Context, s *session.Session) {
	since := time.Now()
	election := lock.NewElection(m.cfg.Node, m.cfg.electionPath())
	var backoff retry.Backoff
	for ctx.Err() == nil {
		held, err := election.Campaign(ctx, []byte(m.cfg.Self.Name))
		if err == nil {
			leading, stop := leasectx.Join(ctx, held.Context())
			view := steps.Consistent(s.Tier())
			err = m.cfg.coordinate(leading, term{s, view, held.Path(), since})
			stop()
			// Release blocks at most until the session ends, which also ends the term.
			_ = held.Release(context.WithoutCancel(ctx))
		}
		if ctx.Err() == nil {
			m.cfg.Logger.Warn("shard coordinator or its election failed; this member campaigns again",
				"error", err)
		}
		_ = backoff.Wait(ctx)
	}
}
