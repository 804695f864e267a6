package zkcompat

import (
	"github.com/strata-coord/strata/internal/jute"
	"github.com/strata-coord/strata/tiers"
)

// multiRead handles a multiRead request. Each operation has its own result, and the operations on
// one tree show one state of it. Watch flags are ignored.
func (c *conn) multiRead(s *slot, d *jute.Decoder) error {
	ops, err := d.Multi(jute.MultiReads)
	switch {
	case err != nil:
		return c.replyMalformed(s)
	case len(ops) == 0:
		return c.reply(s, jute.CodeOK)
	case len(ops) > tiers.MaxParts:
		return c.reply(s, jute.CodeBadArguments)
	}
	s.samplePaths(ops)
	c.weigh(s, len(ops), readWeight)
	s.parts = make([]part, len(ops))
	parts := make([]tiers.Part, len(ops))
	for i := range ops {
		q := queryOf(&ops[i])
		q.Path = c.tierPath(q.Path)
		s.parts[i].op, s.parts[i].path = ops[i].Op, q.Path
		parts[i] = tiers.Part{Path: q.Path, Want: q.Want}
	}
	if !c.open(s) {
		return errGone
	}
	q := tiers.Query{Parts: parts}
	after := c.prepareRead(&q)
	childless := c.hidesChildren(tiers.OwnPath) // store may not read the credentials
	store := func(i int, v tiers.View, err error) {
		p := &s.parts[i]
		c.srv.redact(p.path, &v)
		if childless && p.path == tiers.OwnPath {
			hideChildren(&v)
		}
		p.view.set(&v)
		p.err = err
		if err == nil && p.op == jute.OpGetData {
			p.err = refuseLarge(parts[i].Path, v.Data)
		}
	}
	p := tiers.FollowParts(c.srv.readCtx, c.srv.cfg.Tier, q, after, store)
	c.track(s, p, s.answer)
	return nil
}
