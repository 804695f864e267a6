package zkcompat

import (
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/zkcompat/jute"
)

// multiRead handles a multiRead request by submitting each operation as a separate read with its
// own result. Watch flags are ignored.
func (c *conn) multiRead(s *slot, d *jute.Decoder) error {
	qs, err := d.Multi(jute.MultiReads)
	if err != nil {
		return c.replyMalformed(s)
	}
	if len(qs) == 0 {
		return c.reply(s, jute.CodeOK)
	}
	c.weigh(s, len(qs), readWeight)
	s.parts, s.waiting = make([]part, len(qs)), len(qs)
	if !c.open(s) {
		return errGone
	}
	for i := range qs {
		p := &s.parts[i]
		p.op = qs[i].Op
		c.follow(queryOf(&qs[i]), func(r tiers.Receipt, err error) {
			if p.view, p.err = r.View, err; err == nil && p.op == jute.OpGetData {
				p.err = refuseLarge(rooted(qs[i].Path), r.View.Data)
			}
			c.out.fillPart(s, max(r.Zxid, r.View.Zxid))
		})
	}
	return nil
}
