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
	o.interrupted = true
	o.conn.srv.interruptions.Set()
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
		if err != nil || s.host.Resyncing() {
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
	tick := align.NewTicker(max(s.cfg.SendOnAfter/15, time.Millisecond))
	defer tick.Stop()
	var wasReadOnly bool
	var outage *failover // nil outside read-only mode, and on an agent, which fails over itself
	defer func() { outage.close() }()
	for {
		select {
		case <-s.ctx.Done():
			return
		case <-tick.C:
		}
		now, readOnly := time.Now(), s.host.ReadOnly()
		if s.checkModes.Swap(false) || readOnly != wasReadOnly {
			s.closeOutdatedModes()
		}
		wasReadOnly = readOnly
		s.implicit.update(now)
		switch {
		case !readOnly || s.host.Agent:
			outage.close()
			outage = nil
		case outage == nil:
			outage = newFailover(s, now)
		default:
			outage.step(now)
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

// disconnectAll gracefully closes all client connections, and logs the message. Requests in flight
// have up to a second to get their replies. The sessions stay alive, so the clients reconnect,
// reread their data and set their watches again.
func (s *Server) disconnectAll(message string) {
	s.cfg.Logger.Info(message, "clients", s.clients.leave())
}
