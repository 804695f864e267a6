package zkcompat

import (
	"context"

	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/zkcompat/jute"
)

// dispatch handles one request. It returns errOrderly if that was the last one.
func (c *conn) dispatch(body []byte) error {
	d := jute.NewDecoder(body)
	var h jute.RequestHeader
	if err := h.Decode(d); err != nil {
		return err
	}
	if h.Xid > 0 {
		c.lease.Load().xids.Observe(tiers.RequestID(h.Xid))
	}
	s := c.srv.slots.Get().(*slot)
	s.conn, s.xid, s.op, s.cost = c, h.Xid, h.Op, len(body)
	c.takeTicket(s)
	switch {
	case h.Op == jute.OpAuth:
		return c.login.auth(s, d)
	case h.Op == jute.OpSASL:
		return c.login.sasl(s, d)
	case !c.srv.cfg.known(c.out.caller):
		return c.login.refuseUnknown(s)
	}
	if c.srv.cfg.Traffic != nil && h.Op != jute.OpPing {
		s.sample(*d)
	}
	switch h.Op {
	case jute.OpPing:
		c.out.ping()
		return nil
	case jute.OpCreate, jute.OpCreate2, jute.OpCreateContainer, jute.OpCreateTTL, jute.OpDelete,
		jute.OpSetData, jute.OpSetACL, jute.OpCheck:
		return c.change(s, d)
	case jute.OpExists, jute.OpGetData, jute.OpGetChildren, jute.OpGetChildren2, jute.OpGetACL,
		jute.OpGetAllChildrenNumber:
		return c.look(s, d)
	case jute.OpGetEphemerals:
		return c.ephemerals(s, d)
	case jute.OpMulti:
		return c.multi(s, d)
	case jute.OpMultiRead:
		return c.multiRead(s, d)
	case jute.OpSync:
		return c.sync(s, d)
	case jute.OpSetWatches, jute.OpSetWatches2:
		return c.setWatches(s, d)
	case jute.OpAddWatch:
		return c.addWatch(s, d)
	case jute.OpCheckWatches, jute.OpRemoveWatches:
		return c.findWatches(s, d)
	case jute.OpWhoAmI:
		s.who = c.out.caller
		return c.reply(s, jute.CodeOK)
	case jute.OpCloseSession:
		return c.closeSession(s)
	case jute.OpCreateSession: // only ever sent between servers
		return c.reply(s, jute.CodeMarshallingError)
	case jute.OpDeleteContainer: // likewise
		return c.reply(s, jute.CodeBadArguments)
	case jute.OpReconfig:
		return c.reconfig(s, d)
	}
	c.srv.notes.unserved(h.Op, c.who(), c.session())
	s.zxid = zxidUnknown
	if err := c.reply(s, jute.CodeUnimplemented); err != nil {
		return err
	}
	return errOrderly
}

// garbled answers a request whose record can't be decoded.
func (c *conn) garbled(s *slot) error { return c.reply(s, jute.CodeMarshallingError) }

// closeSession ends the session when all earlier requests are answered. Nothing is read meanwhile.
func (c *conn) closeSession(s *slot) error {
	if !c.open(s) {
		return errGone
	}
	guardOf(c).stop()
	c.out.waitTurn(s)
	p := c.srv.cfg.Sessions.Close(c.srv.ctx, c.lease.Load().Lease)
	if !p.Answered() && c.stream == nil {
		return c.event.postpone(func() error { return c.closed(s, p) })
	}
	return c.closed(s, p)
}

// closed waits for the end of the session and answers the request.
func (c *conn) closed(s *slot, p *tiers.Pending) error {
	r, err, done := p.Result()
	if !done {
		ctx, cancel := context.WithTimeout(c.srv.ctx, lingerTimeout)
		defer cancel()
		r, err = p.Wait(ctx)
	}
	c.ended = err == nil
	c.out.attend()
	c.answered(s, r, err)
	return errOrderly
}
