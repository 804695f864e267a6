package zkcompat

import (
	"time"

	"github.com/strata-coord/strata/tiers"
)

// sendOn disconnects clients of a member that has lost the majority, so that those who know other
// members find it. Each session is sent on once per outage: a client that comes back knows no other
// member, or found none, and is served by the routes that need no majority, provided that its
// lease permits it (see leases.resume).
//
// Clients that asked for read-only service stay, as they accept old state.
func (s *Server) sendOn() {
	tick := time.NewTicker(max(s.cfg.SendOnAfter/8, time.Millisecond))
	defer tick.Stop()
	// when the current outage was noticed; zero: there is none
	var began time.Time
	var sent map[tiers.SessionID]struct{} // in the current outage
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
		due := s.clients.notSentOn(now.Add(-s.cfg.SendOnAfter), sent)
		for _, c := range due {
			sent[c.session()] = struct{}{}
			c.leave()
		}
		if len(due) > 0 {
			s.cfg.Logger.Info(
				"without a majority: clients are sent on, once, to look for a member that has it",
				"clients", len(due),
			)
		}
	}
}

// SendAway closes the connections of all clients, once their requests are answered, and returns how
// many there were. Their sessions go on: the clients connect again, read anew and arm their
// watches.
func (s *Server) SendAway() (clients int) { return s.clients.leave() }

// SetMajorityOnly replaces Config.MajorityOnly, for when the routes change.
func (s *Server) SetMajorityOnly(on bool) { s.majorityOnly.Store(on) }
