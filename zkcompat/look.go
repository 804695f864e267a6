package zkcompat

import (
	"strings"

	"github.com/strata-coord/strata/internal/manifest"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/zkcompat/jute"
)

// look handles requests that read one znode.
func (c *conn) look(s *slot, d *jute.Decoder) error {
	q := jute.NodeOp{Op: s.op}
	if q.Decode(d) != nil {
		return c.garbled(s)
	}
	query := queryOf(&q)
	if q.Watch {
		query.Watch = &tiers.WatchSpec{Watcher: c, Scope: scopeOf(query.Want)}
		s.arm = c.arming(query.Path, query.Watch.Scope)
	}
	respond := s.answer
	if q.Op == jute.OpGetData {
		s.reads = query.Path
		if replay := c.out.replay; replay != nil {
			respond = replay.afterRead(query.Path, respond)
		}
	}
	if !c.open(s) {
		return errGone
	}
	s.spare = true
	c.follow(query, respond)
	return nil
}

// refuseLarge is refuseLarge for the answer to a request that may be a getData.
func (s *slot) refuseLarge(data []byte, err error) error {
	if s.reads == "" || err != nil {
		return err
	}
	return refuseLarge(s.reads, data)
}

// refuseLarge returns the error for a client that has asked for a large value, and would get its
// manifest; nil for all other data. The watch of such a request stays armed: clients ignore events
// for which they have no watcher.
func refuseLarge(path string, data []byte) error {
	if !manifest.Is(path, data) {
		return nil
	}
	return &tiers.ContractError{
		Tier: "zookeeper", Path: path, What: "a value that is kept in pieces",
		Hint: `read it with "strata get", "strata config sync" or package coord/data`,
	}
}

// queryOf returns the query for a request. For reads, the empty path means the root.
func queryOf(q *jute.NodeOp) tiers.Query {
	query := tiers.Query{Path: rooted(q.Path)}
	switch q.Op {
	case jute.OpGetData:
		query.Want = tiers.WantData
	case jute.OpGetChildren, jute.OpGetChildren2:
		query.Want = tiers.WantChildren
	case jute.OpGetACL:
		query.Want = tiers.WantACL
	case jute.OpGetAllChildrenNumber:
		query.Want = tiers.WantDescendants
	default:
		query.Want = tiers.WantStat
	}
	return query
}

func rooted(path string) string {
	if path == "" {
		return "/"
	}
	return path
}

// scopeOf returns the scope of a watch that a read arms.
func scopeOf(w tiers.Want) tiers.Scope {
	if w == tiers.WantChildren {
		return tiers.ScopeChildren
	}
	return tiers.ScopeData
}

// ephemerals lists the session's ephemerals whose paths begin with a prefix; a blank prefix or "/"
// means all.
func (c *conn) ephemerals(s *slot, d *jute.Decoder) error {
	prefix := d.NullString().S
	if d.Err() != nil {
		return c.garbled(s)
	}
	if t := strings.TrimFunc(prefix, func(r rune) bool { return r <= ' ' }); t == "" || t == "/" {
		prefix = ""
	}
	if !c.open(s) {
		return errGone
	}
	c.follow(tiers.Query{Path: prefix, Want: tiers.WantEphemerals},
		func(r tiers.Receipt, err error) { c.answered(s, r, err) })
	return nil
}

// multiRead places its parts as reads, each with an answer of its own. It ignores their watch
// flags.
func (c *conn) multiRead(s *slot, d *jute.Decoder) error {
	qs, err := d.Multi(jute.MultiReads)
	if err != nil {
		return c.garbled(s)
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

// sync answers when this member's state of the path is as new as a strong read. The reply repeats
// the path, whatever it is.
func (c *conn) sync(s *slot, d *jute.Decoder) error {
	if s.path = d.NullString(); d.Err() != nil {
		return c.garbled(s)
	}
	if c.refuses(s.path.S) {
		return c.notReadOnly(s)
	}
	if !c.open(s) {
		return errGone
	}
	c.follow(tiers.Query{Path: rooted(s.path.S), Want: tiers.WantNothing, Fresh: true},
		func(r tiers.Receipt, err error) { c.answered(s, r, err) })
	return nil
}
