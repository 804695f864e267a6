package zkcompat

import (
	"time"

	"github.com/strata-coord/strata/internal/align"
	"github.com/strata-coord/strata/tiers"
)

// forceFailover disconnects the clients of a member that has lost its quorum, so that they try
// other members. Each session is disconnected only once per outage. A client that returns has found
// no better member, and is served on the routes that need no quorum if its lease permits; see
// leases.resume.
//
// Clients that requested read-only service stay connected, because they accept stale data.
func (s *Server) forceFailover() {
	tick := align.NewTicker(max(s.cfg.SendOnAfter/12, time.Millisecond))
	defer tick.Stop()
	// began is when the current outage was detected, or zero if there is none.
	var began time.Time
	var sent map[tiers.SessionID]struct{} // sessions already disconnected in this outage
	for {
		select {
		case <-s.ctx.Done():
			return
		case <-tick.C:
		}
		now := time.Now()
		switch {
		case !s.cfg.ReadOnly():
			began, sent = time.Time{}, nil
			continue
		case began.IsZero():
			began, sent = now, make(map[tiers.SessionID]struct{})
		}
		if now.Sub(began) < s.cfg.SendOnAfter {
			continue
		}
		due := s.clients.dueForFailover(now.Add(-s.cfg.SendOnAfter), sent)
		for _, c := range due {
			sent[c.session()] = struct{}{}
			c.leave()
		}
		if len(due) > 0 {
			s.cfg.Logger.Info(
				"no quorum: disconnecting ZooKeeper clients once, so that they try other members",
				"clients", len(due),
			)
		}
	}
}

// SendAway gracefully closes all client connections and returns their number. Requests in flight
// have up to a second to get their replies. The sessions stay alive, so the clients reconnect,
// reread their data and set their watches again.
func (s *Server) SendAway() (clients int) { return s.clients.leave() }

// SetMajorityOnly updates Config.MajorityOnly, which indicates whether every route needs a quorum.
// Call it when the routes change.
func (s *Server) SetMajorityOnly(on bool) { s.majorityOnly.Store(on) }
