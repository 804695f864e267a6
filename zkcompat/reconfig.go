package zkcompat

import (
	"errors"
	"fmt"
	"time"

	"github.com/strata-coord/strata/internal/jute"
	"github.com/strata-coord/strata/internal/sys/align"
	"github.com/strata-coord/strata/tiers"
)

// errNotServing closes the connections of a member that no longer serves clients.
var errNotServing = errors.New(
	"this member is no longer part of the cluster: connect to another member",
)

// reconfig handles a reconfig request by starting the membership change in the background. Pings
// are answered meanwhile, and later replies wait for it in the usual order.
func (c *conn) reconfig(s *slot, d *jute.Decoder) error {
	var q jute.ReconfigRequest
	if q.Decode(d) != nil {
		return c.replyMalformed(s)
	}
	switch {
	case c.refuses("/"):
		return c.notReadOnly(s)
	case c.srv.cfg.Reconfig == nil:
		return c.reply(s, jute.CodeReconfigDisabled)
	}
	if !c.open(s) {
		return errGone
	}
	r := tiers.Reconfig{
		Session: c.session(), Caller: c.out.caller, Joining: q.Joining.S, Leaving: q.Leaving.S,
		Whole: q.Members.Valid, Members: q.Members.S, Version: q.Version,
	}
	before, p := c.out.lastInFlight(), new(tiers.Pending)
	s.request.Store(p) // order later reads after the reconfiguration
	p.Then(func(r tiers.Receipt, err error) { c.complete(s, &r, err) })
	c.srv.work.Go(func() { p.Complete(c.srv.reconfigure(before, r)) })
	return nil
}

// reconfigure waits for the connection's previous request to complete, and then changes the
// membership.
func (s *Server) reconfigure(before *tiers.Pending, r tiers.Reconfig) (tiers.Receipt, error) {
	if before != nil {
		select {
		case <-before.Done():
		case <-s.ctx.Done():
			return tiers.Receipt{}, &tiers.UnknownOutcomeError{Cause: errLeaving}
		}
	}
	v, err := s.cfg.Reconfig(s.ctx, r)
	if err != nil {
		s.cfg.Logger.Warn("cluster reconfiguration failed", "joining", r.Joining,
			"leaving", r.Leaving, "members", r.Members, "session", r.Session.String(), "err", err)
	}
	return tiers.Receipt{Zxid: v.Zxid, View: v}, err
}

// gone returns an error if Host.Gone reports that the member no longer serves clients.
func (s *Server) gone() error {
	if s.host.Gone == nil {
		return nil
	}
	if err := s.host.Gone(); err != nil {
		return fmt.Errorf("%w: %w", errNotServing, err)
	}
	return nil
}

// goneInterval is how often a server checks Host.Gone.
const goneInterval = 200 * time.Millisecond

// disconnectWhenGone polls Host.Gone until the server closes. While the member does not serve
// clients, it gracefully closes their connections so that they fail over. Four-letter words are
// still served.
func (s *Server) disconnectWhenGone() {
	tick := align.NewTicker(goneInterval)
	defer tick.Stop()
	for {
		select {
		case <-s.ctx.Done():
			return
		case <-tick.C:
		}
		if s.gone() == nil {
			continue
		}
		for _, c := range s.clients.all() {
			if c.lease.Load() != nil {
				c.leave()
			}
		}
	}
}
