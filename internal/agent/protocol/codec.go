package protocol

import "github.com/strata-coord/strata/internal/wire"

// The records of reads, writes, events and feeds are encoded without reflection. A new field must
// also be added to its record's Code method; TestCustomCodecMatchesReflectionCodec checks that.

// Code implements wire.Record.
func (q *Query) Code(c *wire.Codec) {
	defer c.End(c.Begin(16))
	c.String(&q.Path)
	wire.Uint(c, &q.Want)
	wire.Int(c, &q.Session)
	for i := range wire.List(c, &q.Caller) {
		q.Caller[i].Code(c)
	}
	c.Bool(&q.Fresh)
	c.Bool(&q.Local)
	wire.Int(c, &q.AtLeast)
	c.Bool(&q.Prefix)
	q.Watch.Code(c)
	wire.Uint(c, &q.After)
	wire.Int(c, &q.Revision)
	c.String(&q.Trace)
	c.Bool(&q.Waits)
	for i := range wire.List(c, &q.Parts) {
		q.Parts[i].Code(c)
	}
	c.String(&q.Contender)
	c.Bool(&q.Splittable)
}

// Code implements wire.Record.
func (w *WatchSpec) Code(c *wire.Codec) {
	defer c.End(c.Begin(7))
	wire.Uint(c, &w.Number)
	wire.Uint(c, &w.Scope)
	c.Bool(&w.Rearm)
	wire.Int(c, &w.Since)
	c.Bool(&w.ExpectMissing)
	wire.Uint(c, &w.Replaces)
	c.Bool(&w.Loose)
}

// Code implements wire.Record.
func (p *Part) Code(c *wire.Codec) {
	defer c.End(c.Begin(2))
	c.String(&p.Path)
	wire.Uint(c, &p.Want)
}

// Code implements wire.Record.
func (t *Txn) Code(c *wire.Codec) {
	defer c.End(c.Begin(12))
	wire.Int(c, &t.Session)
	wire.Uint(c, &t.Request)
	for i := range wire.List(c, &t.Caller) {
		t.Caller[i].Code(c)
	}
	for i := range wire.List(c, &t.Ops) {
		t.Ops[i].Code(c)
	}
	c.String(&t.Note)
	c.String(&t.Trace)
	c.Bool(&t.Waits)
	c.Bool(&t.Lines)
	wire.Uint(c, &t.Attachment)
	c.Bool(&t.Restart)
	c.Bool(&t.Shared)
	c.Bool(&t.Splittable)
}

// Code implements wire.Record.
func (o *Op) Code(c *wire.Codec) {
	defer c.End(c.Begin(12))
	wire.Uint(c, &o.Kind)
	c.String(&o.Path)
	c.Bytes(&o.Data)
	wire.Int(c, &o.Mode)
	wire.Int(c, &o.TTL)
	for i := range wire.List(c, &o.ACL) {
		o.ACL[i].Code(c)
	}
	wire.Int(c, &o.Version)
	wire.Uint(c, &o.Inherit)
	wire.Int(c, &o.AsOf)
	wire.Uint(c, &o.AutoLevels)
	wire.Uint(c, &o.AutoInherit)
	c.Bool(&o.AutoImplicit)
}

// Code implements wire.Record.
func (id *Identity) Code(c *wire.Codec) {
	defer c.End(c.Begin(2))
	c.String(&id.Scheme)
	c.String(&id.ID)
}

// Code implements wire.Record.
func (a *ACL) Code(c *wire.Codec) {
	defer c.End(c.Begin(3))
	wire.Int(c, &a.Perms)
	c.String(&a.Scheme)
	c.String(&a.ID)
}

// Code implements wire.Record.
func (a *Response) Code(c *wire.Codec) {
	defer c.End(c.Begin(9))
	a.Err.Code(c)
	wire.Int(c, &a.Zxid)
	a.Write.Code(c)
	a.View.Code(c)
	for i := range wire.List(c, &a.Results) {
		a.Results[i].Code(c)
	}
	a.Safe.Code(c)
	wire.Uint(c, &a.Seq)
	wire.Int(c, &a.Held)
	wire.Uint(c, &a.Decided)
}

// Code implements wire.Record.
func (v *View) Code(c *wire.Codec) {
	defer c.End(c.Begin(14))
	wire.Int(c, &v.Zxid)
	wire.Int(c, &v.Staleness)
	c.Bytes(&v.Data)
	c.Strings(&v.Children)
	wire.Int(c, &v.Count)
	for i := range wire.List(c, &v.ACL) {
		v.ACL[i].Code(c)
	}
	v.Stat.Code(c)
	c.Bool(&v.Armed)
	for i := range wire.List(c, &v.History) {
		v.History[i].Code(c)
	}
	v.Losses.Code(c)
	wire.Uint(c, &v.Seq)
	for i := range wire.List(c, &v.Parts) {
		v.Parts[i].Code(c)
	}
	c.Bool(&v.MarksTTLs)
	c.Bool(&v.HasTTL)
}

// Code implements wire.Record.
func (r *Result) Code(c *wire.Codec) {
	defer c.End(c.Begin(6))
	c.String(&r.Path)
	r.Stat.Code(c)
	r.Err.Code(c)
	c.Bool(&r.HasData)
	c.Bytes(&r.Data)
	c.Strings(&r.Queue)
}

// Code implements wire.Record.
func (p *PartResult) Code(c *wire.Codec) {
	defer c.End(c.Begin(8))
	p.Err.Code(c)
	wire.Int(c, &p.Zxid)
	wire.Uint(c, &p.Seq)
	c.Bytes(&p.Data)
	c.Strings(&p.Children)
	p.Stat.Code(c)
	c.Bool(&p.HasTTL)
	for i := range wire.List(c, &p.ACL) {
		p.ACL[i].Code(c)
	}
}

// Code implements wire.Record.
func (r *Revision) Code(c *wire.Codec) {
	defer c.End(c.Begin(8))
	wire.Int(c, &r.Number)
	wire.Int(c, &r.Zxid)
	wire.Int(c, &r.Time)
	for i := range wire.List(c, &r.Who) {
		r.Who[i].Code(c)
	}
	c.String(&r.Member)
	c.String(&r.Note)
	wire.Int(c, &r.Size)
	c.Bool(&r.Deleted)
}

// Code implements wire.Record.
func (list *LossList) Code(c *wire.Codec) {
	defer c.End(c.Begin(2))
	c.Bool(&list.Known)
	for i := range wire.List(c, &list.Losses) {
		list.Losses[i].Code(c)
	}
}

// Code implements wire.Record.
func (l *Loss) Code(c *wire.Codec) {
	defer c.End(c.Begin(4))
	c.String(&l.Name)
	wire.Int(c, &l.Time)
	c.Bytes(&l.Data)
	wire.Int(c, &l.Siblings)
}

// Code implements wire.Record.
func (s *Stat) Code(c *wire.Codec) {
	defer c.End(c.Begin(11))
	wire.Int(c, &s.Czxid)
	wire.Int(c, &s.Mzxid)
	wire.Int(c, &s.Pzxid)
	wire.Int(c, &s.Ctime)
	wire.Int(c, &s.Mtime)
	wire.Int(c, &s.Version)
	wire.Int(c, &s.Cversion)
	wire.Int(c, &s.Aversion)
	wire.Int(c, &s.EphemeralOwner)
	wire.Int(c, &s.DataLength)
	wire.Int(c, &s.NumChildren)
}

// Code implements wire.Record.
func (w *WriteID) Code(c *wire.Codec) {
	defer c.End(c.Begin(3))
	wire.Uint(c, &w.Member)
	wire.Uint(c, &w.Incarnation)
	wire.Uint(c, &w.Number)
}

// Code implements wire.Record.
func (l *LeaseReport) Code(c *wire.Codec) {
	defer c.End(c.Begin(3))
	c.Bool(&l.Owns)
	wire.Int(c, &l.For)
	wire.Uint(c, &l.Certainty)
}

// Code implements wire.Record.
func (f *Failure) Code(c *wire.Codec) {
	defer c.End(c.Begin(8))
	for i := range wire.List(c, &f.Is) {
		wire.Int(c, &f.Is[i])
	}
	c.String(&f.Text)
	c.String(&f.Op)
	c.String(&f.Path)
	wire.Uint(c, &f.Detail)
	c.Strings(&f.Texts)
	for i := range wire.List(c, &f.Numbers) {
		wire.Int(c, &f.Numbers[i])
	}
	f.Write.Code(c)
}

// Code implements wire.Record.
func (e *Event) Code(c *wire.Codec) {
	defer c.End(c.Begin(8))
	for i := range wire.List(c, &e.Watches) {
		wire.Uint(c, &e.Watches[i])
	}
	wire.Int(c, &e.Type)
	c.String(&e.Path)
	wire.Int(c, &e.Zxid)
	for i := range wire.List(c, &e.ACL) {
		e.ACL[i].Code(c)
	}
	c.Bytes(&e.Data)
	wire.Uint(c, &e.Seq)
	wire.Int(c, &e.Head)
}

// Code implements wire.Record.
func (x *Batch) Code(c *wire.Codec) {
	defer c.End(c.Begin(10))
	for i := range wire.List(c, &x.Renewed) {
		wire.Uint(c, &x.Renewed[i])
	}
	c.Bool(&x.RenewAll)
	for i := range wire.List(c, &x.Changes) {
		x.Changes[i].Code(c)
	}
	c.Bool(&x.Complete)
	c.Bytes(&x.At)
	wire.Uint(c, &x.Sum)
	c.Bool(&x.Whole)
	wire.Int(c, &x.Zxid)
	wire.Uint(c, &x.Seq)
	wire.Uint(c, &x.Instance)
}

// Code implements wire.Record.
func (x *Change) Code(c *wire.Codec) {
	defer c.End(c.Begin(5))
	c.String(&x.Path)
	c.Bool(&x.Deleted)
	x.Stat.Code(c)
	c.Bytes(&x.Data)
	for i := range wire.List(c, &x.ACL) {
		x.ACL[i].Code(c)
	}
}

// Code implements wire.Record.
func (all *UnchangedFeeds) Code(c *wire.Codec) {
	for i := range wire.List(c, (*[]Unchanged)(all)) {
		(*all)[i].Code(c)
	}
}

// Code implements wire.Record.
func (u *Unchanged) Code(c *wire.Codec) {
	defer c.End(c.Begin(5))
	wire.Uint(c, &u.Feed)
	wire.Int(c, &u.SinceZxid)
	wire.Int(c, &u.Zxid)
	wire.Uint(c, &u.SinceSeq)
	wire.Uint(c, &u.Seq)
}

// Code implements wire.Record.
func (t *TouchResponse) Code(c *wire.Codec) {
	defer c.End(c.Begin(2))
	for i := range wire.List(c, &t.Safe) {
		t.Safe[i].Code(c)
	}
	wire.Int(c, &t.Stalled)
}
