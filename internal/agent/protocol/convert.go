package protocol

import (
	"slices"
	"time"

	"github.com/strata-coord/strata/tiers"
)

// EncodeIdentities returns the wire form of ids.
func EncodeIdentities(ids []tiers.Identity) (to []Identity) {
	for _, id := range ids {
		to = append(to, Identity{Scheme: id.Scheme, ID: id.ID})
	}
	return to
}

// EncodeACL returns the wire form of list.
func EncodeACL(list []tiers.ACL) (to []ACL) {
	to = slices.Grow(to, len(list))
	for _, a := range list {
		to = append(to, ACL{Perms: int32(a.Perms), Scheme: a.Who.Scheme, ID: a.Who.ID})
	}
	return to
}

// DecodeACL is the inverse of EncodeACL.
func DecodeACL(list []ACL) (to []tiers.ACL) {
	to = slices.Grow(to, len(list))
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

// EncodeWriteID returns the wire form of w.
func EncodeWriteID(w tiers.WriteID) WriteID {
	return WriteID{Member: w.Member, Incarnation: w.Incarnation, Number: w.Number}
}

// Decode is the inverse of EncodeWriteID.
func (w *WriteID) Decode() tiers.WriteID {
	return tiers.WriteID{Member: w.Member, Incarnation: w.Incarnation, Number: w.Number}
}

// EncodeResponse returns the wire form of a request's result.
func EncodeResponse(r *tiers.Receipt, err error) Response {
	a := Response{
		Err: EncodeError(err), Zxid: int64(r.Zxid), Write: EncodeWriteID(r.Write),
		View: encodeView(&r.View), Seq: uint64(r.Seq), Decided: uint64(r.Decided),
		Results: make([]Result, len(r.Results)),
	}
	for i := range r.Results {
		x := &r.Results[i]
		a.Results[i] = Result{Path: x.Path, Stat: encodeStat(&x.Stat), Err: EncodeError(x.Err)}
		if x.Data != nil {
			a.Results[i].HasData, a.Results[i].Data = true, *x.Data
		}
		if x.Queue != nil {
			a.Results[i].Queue = *x.Queue
		}
	}
	return a
}

// Decode is the inverse of EncodeResponse.
func (a *Response) Decode() (tiers.Receipt, error) {
	r := tiers.Receipt{
		Zxid: tiers.Zxid(a.Zxid), Write: a.Write.Decode(), View: a.View.decode(),
		Seq: tiers.Seq(a.Seq), Decided: tiers.Seq(a.Decided),
	}
	r.Results = slices.Grow(r.Results, len(a.Results))
	for i := range a.Results {
		x := &a.Results[i]
		r.Results = append(r.Results, tiers.Result{
			Path: x.Path, Stat: x.Stat.Decode(), Err: x.Err.Decode(),
		})
		if x.HasData {
			data := x.Data
			r.Results[i].Data = &data
		}
		if len(x.Queue) > 0 {
			r.Results[i].Queue = new(x.Queue)
		}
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
