package protocol

import (
	"slices"
	"time"

	"github.com/strata-coord/strata/tiers"
)

// ViewSize estimates the encoded size of v in bytes.
func ViewSize(v *tiers.View) int {
	return 200 + len(v.Data) + 24*len(v.Children) + 200*len(v.History) + lossesSize(v.Losses)
}

// EncodeIdentities returns the wire form of ids.
func EncodeIdentities(ids []tiers.Identity) (to []Identity) {
	for _, id := range ids {
		to = append(to, Identity{Scheme: id.Scheme, ID: id.ID})
	}
	return to
}

// EncodeACL returns the wire form of list.
func EncodeACL(list []tiers.ACL) (to []ACL) {
	for _, a := range list {
		to = append(to, ACL{Perms: int32(a.Perms), Scheme: a.Who.Scheme, ID: a.Who.ID})
	}
	return to
}

// DecodeACL is the inverse of EncodeACL.
func DecodeACL(list []ACL) (to []tiers.ACL) {
	for _, a := range list {
		to = append(to, tiers.ACL{
			Perms: tiers.Perm(a.Perms), Who: tiers.Identity{Scheme: a.Scheme, ID: a.ID},
		})
	}
	return to
}

func encodeStat(s *tiers.Stat) Stat {
	return Stat{
		Czxid: int64(s.Czxid), Mzxid: int64(s.Mzxid), Pzxid: int64(s.Pzxid), Ctime: s.Ctime,
		Mtime: s.Mtime, Version: s.Version, Cversion: s.Cversion, Aversion: s.Aversion,
		EphemeralOwner: int64(s.EphemeralOwner), DataLength: s.DataLength,
		NumChildren: s.NumChildren,
	}
}

// Decode returns the tiers.Stat that s represents.
func (s *Stat) Decode() tiers.Stat {
	return tiers.Stat{
		Czxid: tiers.Zxid(s.Czxid), Mzxid: tiers.Zxid(s.Mzxid), Pzxid: tiers.Zxid(s.Pzxid),
		Ctime: s.Ctime, Mtime: s.Mtime, Version: s.Version, Cversion: s.Cversion,
		Aversion: s.Aversion, EphemeralOwner: tiers.SessionID(s.EphemeralOwner),
		DataLength: s.DataLength, NumChildren: s.NumChildren,
	}
}

func encodeView(v *tiers.View) View {
	return View{
		Zxid: int64(v.Zxid), Staleness: int64(v.Staleness), Data: v.Data, Children: v.Children,
		Count: v.Count, ACL: EncodeACL(v.ACL), Stat: encodeStat(&v.Stat), Armed: v.Armed,
		History: encodeHistory(v.History), Losses: encodeLosses(v.Losses),
	}
}

func encodeHistory(list []tiers.Revision) (to []Revision) {
	for i := range list {
		r := &list[i]
		to = append(to, Revision{
			Number: r.Number, Zxid: int64(r.Zxid), Time: r.Time.UnixMilli(),
			Who: EncodeIdentities(r.Who), Member: r.Member, Note: r.Note, Size: int64(r.Size),
			Deleted: r.Deleted,
		})
	}
	return to
}

func decodeHistory(list []Revision) (to []tiers.Revision) {
	for i := range list {
		r := &list[i]
		x := tiers.Revision{
			Number: r.Number, Zxid: tiers.Zxid(r.Zxid), Time: time.UnixMilli(r.Time),
			Member: r.Member, Note: r.Note, Size: int(r.Size), Deleted: r.Deleted,
		}
		for _, id := range r.Who {
			x.Who = append(x.Who, tiers.Identity{Scheme: id.Scheme, ID: id.ID})
		}
		to = append(to, x)
	}
	return to
}

func (v *View) decode() tiers.View {
	return tiers.View{
		Zxid: tiers.Zxid(v.Zxid), Staleness: time.Duration(v.Staleness), Data: v.Data,
		Children: v.Children, Count: v.Count, ACL: DecodeACL(v.ACL), Stat: v.Stat.Decode(),
		Armed: v.Armed, History: decodeHistory(v.History), Losses: v.Losses.decode(),
	}
}

// EncodeWriteID returns the wire form of w.
func EncodeWriteID(w tiers.WriteID) WriteID {
	return WriteID{Member: w.Member, Incarnation: w.Incarnation, Number: w.Number}
}

// Decode is the inverse of EncodeWriteID.
func (w *WriteID) Decode() tiers.WriteID {
	return tiers.WriteID{Member: w.Member, Incarnation: w.Incarnation, Number: w.Number}
}

// EncodeQuery returns the wire form of q, without its watch.
func EncodeQuery(q *tiers.Query) Query {
	return Query{
		Path: q.Path, Want: uint8(q.Want), Session: int64(q.Session),
		Caller: EncodeIdentities(q.Caller), Fresh: q.Fresh, Local: q.Local,
		AtLeast: int64(q.AtLeast),
		Prefix:  q.Prefix, Revision: q.Revision, Waits: q.Waits,
	}
}

// Decode converts q to a tiers.Query, without its watch. The query gets the given identities, which
// the server has authorized, rather than those that the agent claimed.
func (q *Query) Decode(caller []tiers.Identity) tiers.Query {
	return tiers.Query{
		Path: q.Path, Want: tiers.Want(q.Want), Session: tiers.SessionID(q.Session),
		Caller: caller, Fresh: q.Fresh, Local: q.Local, AtLeast: tiers.Zxid(q.AtLeast),
		Prefix: q.Prefix, Revision: q.Revision, Waits: q.Waits,
	}
}

// mayThrottle reports whether rate limits may delay the transaction t. See tiers.Txn.Waits.
func mayThrottle(t *tiers.Txn) bool {
	creates := func(o tiers.Op) bool { return o.Kind == tiers.OpCreate }
	return t.Session == 0 || slices.ContainsFunc(t.Ops, creates)
}

// EncodeTxn returns the wire form of t.
func EncodeTxn(t *tiers.Txn) Txn {
	x := Txn{
		Session: int64(t.Session), Request: uint64(t.Request), Caller: EncodeIdentities(t.Caller),
		Ops: make([]Op, len(t.Ops)), Note: t.Note,
	}
	if mayThrottle(t) {
		x.Waits, x.Lines = t.Waits, !t.Waits && !t.Waited
	}
	for i := range t.Ops {
		o := &t.Ops[i]
		x.Ops[i] = Op{
			Kind: uint8(o.Kind), Path: o.Path, Data: o.Data, Mode: int32(o.Mode), TTL: int64(o.TTL),
			ACL: EncodeACL(o.ACL), Version: o.Version,
		}
	}
	return x
}

// Decode converts the record to a tiers.Txn. The transaction gets the given identities, which the
// server has authorized, rather than those that the agent claimed.
func (t *Txn) Decode(caller []tiers.Identity) tiers.Txn {
	x := tiers.Txn{
		Session: tiers.SessionID(t.Session), Request: tiers.RequestID(t.Request), Caller: caller,
		Ops: make([]tiers.Op, len(t.Ops)), Note: t.Note, Waits: t.Waits,
		Waited: !t.Waits && !t.Lines,
	}
	for i := range t.Ops {
		o := &t.Ops[i]
		x.Ops[i] = tiers.Op{
			Kind: tiers.OpKind(o.Kind), Path: o.Path, Data: o.Data, Mode: tiers.CreateMode(o.Mode),
			TTL: time.Duration(o.TTL), ACL: DecodeACL(o.ACL), Version: o.Version,
		}
	}
	return x
}

// EncodeResponse returns the wire form of a request's result.
func EncodeResponse(r *tiers.Receipt, err error) Response {
	a := Response{
		Err: EncodeError(err), Zxid: int64(r.Zxid), Write: EncodeWriteID(r.Write),
		View:    encodeView(&r.View),
		Results: make([]Result, len(r.Results)),
	}
	for i := range r.Results {
		x := &r.Results[i]
		a.Results[i] = Result{Path: x.Path, Stat: encodeStat(&x.Stat), Err: EncodeError(x.Err)}
	}
	return a
}

// Decode is the inverse of EncodeResponse.
func (a *Response) Decode() (tiers.Receipt, error) {
	r := tiers.Receipt{Zxid: tiers.Zxid(a.Zxid), Write: a.Write.Decode(), View: a.View.decode()}
	for i := range a.Results {
		x := &a.Results[i]
		r.Results = append(r.Results, tiers.Result{
			Path: x.Path, Stat: x.Stat.Decode(), Err: x.Err.Decode(),
		})
	}
	return r, a.Err.Decode()
}

// EncodeContract returns the wire form of a route: its path prefix and its consistency guarantees.
func EncodeContract(prefix string, c *tiers.Contract) Contract {
	return Contract{
		Prefix: prefix, Tier: c.Tier, Linearizable: c.Linearizable,
		MaxStaleness: int64(c.MaxStaleness), Conditional: c.Conditional, Multi: c.Multi,
		Sequential: c.Sequential, SequentialPerMember: c.SequentialPerMember,
		Ephemeral: c.Ephemeral, Expiring: c.Expiring, ACLs: c.ACLs,
		ReplicatedZxids: c.ReplicatedZxids, MinorityWritable: c.MinorityWritable,
		Histories: c.Histories,
	}
}

// Decode is the inverse of EncodeContract.
func (c *Contract) Decode() tiers.Contract {
	return tiers.Contract{
		Tier: c.Tier, Linearizable: c.Linearizable, MaxStaleness: time.Duration(c.MaxStaleness),
		Conditional: c.Conditional, Multi: c.Multi, Sequential: c.Sequential,
		SequentialPerMember: c.SequentialPerMember, Ephemeral: c.Ephemeral, Expiring: c.Expiring,
		ACLs: c.ACLs, ReplicatedZxids: c.ReplicatedZxids, MinorityWritable: c.MinorityWritable,
		Histories: c.Histories,
	}
}
