package zkcompat

import (
	"context"
	"time"

	"github.com/strata-coord/strata/internal/retry"
	"github.com/strata-coord/strata/internal/sys/align"
	"github.com/strata-coord/strata/tiers"
)

// Closing the connection is the only way to report a change of service to a ZooKeeper client. This
// file decides when the server does so. The session survives, and the client reconnects.

const (
	serviceProbeInterval = 250 * time.Millisecond
	serviceProbeTimeout  = 5 * time.Second
)

// interrupt records that a request has failed for lack of service. Callers hold mu.
func (o *output) interrupt() {
	if o.interrupted = true; o.conn != nil {
		o.conn.srv.interruptions.Set()
	}
}

// service returns the mode reported to the client, and whether a request has failed since.
func (o *output) service() (mode serviceMode, interrupted bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.mode, o.interrupted
}

// closeInterrupted closes the connections that have received ConnectionLoss or have deferred
// watches, once a quorum serves requests again. Clients retry and restore their watches only after
// a reconnect. Until then, the connections keep serving the routes that need no quorum.
func (s *Server) closeInterrupted() {
	for {
		select {
		case <-s.ctx.Done():
			return
		case <-s.interruptions:
		}
		ctx, cancel := context.WithTimeout(s.ctx, serviceProbeTimeout)
		err := tiers.Sync(ctx, s.cfg.Tier, "/")
		cancel()
		if err != nil {
			s.interruptions.Set()
		} else {
			for _, c := range s.clients.list() {
				if _, interrupted := c.out.service(); interrupted {
					c.leave()
				}
			}
		}
		if retry.Sleep(s.ctx, serviceProbeInterval) != nil {
			return
		}
	}
}

// followMode disconnects clients as the server enters and leaves read-only mode.
func (s *Server) followMode() {
	tick := align.NewTicker(max(s.cfg.SendOnAfter/12, time.Millisecond))
	defer tick.Stop()
	var began time.Time // when read-only mode was detected; zero outside it
	var sent map[tiers.SessionID]struct{}
	for {
		select {
		case <-s.ctx.Done():
			return
		case <-tick.C:
		}
		now, readOnly := time.Now(), s.cfg.ReadOnly()
		changed := readOnly == began.IsZero()
		if s.checkModes.Swap(false) || changed {
			s.closeOutdatedModes()
		}
		switch {
		case !readOnly:
			began, sent = time.Time{}, nil
		case changed:
			began, sent = now, make(map[tiers.SessionID]struct{})
		case now.Sub(began) >= s.cfg.SendOnAfter && !s.cfg.SessionsWait: // an agent fails over itself
			s.forceFailover(now.Add(-s.cfg.SendOnAfter), sent)
		}
	}
}

// closeOutdatedModes disconnects the clients that accept read-only mode and have entered or left it
// since they connected.
func (s *Server) closeOutdatedModes() {
	for _, c := range s.clients.list() {
		switch mode, _ := c.out.service(); {
		case mode == 0:
		case c.restricted() != (mode == modeReadOnly):
			c.leave()
		case mode == modeReadOnly:
			s.checkModes.Store(true) // a lease renewal can end the mode for only this client
		}
	}
}

// forceFailover disconnects the clients that connected before the given time and do not accept
// read-only mode, so that they try other members. sent holds the sessions that were disconnected in
// this outage. A client that returns has found no better member, and is served on the routes that
// need no quorum if its lease permits; see leases.resume.
func (s *Server) forceFailover(before time.Time, sent map[tiers.SessionID]struct{}) {
	due := s.clients.dueForFailover(before, sent)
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

// SendAway gracefully closes all client connections and returns their number. Requests in flight
// have up to a second to get their replies. The sessions stay alive, so the clients reconnect,
// reread their data and set their watches again.
func (s *Server) SendAway() (clients int) { return s.clients.leave() }

// SetMajorityOnly updates Config.MajorityOnly, which indicates whether every route needs a quorum.
// Call it when the routes change.
func (s *Server) SetMajorityOnly(on bool) { s.majorityOnly.Store(on) }
