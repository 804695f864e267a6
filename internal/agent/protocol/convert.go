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

// EncodeWriteID returns the wire form of w.
func EncodeWriteID(w tiers.WriteID) WriteID {
	return WriteID{Member: w.Member, Incarnation: w.Incarnation, Number: w.Number}
}

// Decode is the inverse of EncodeWriteID.
func (w *WriteID) Decode() tiers.WriteID {
	return tiers.WriteID{Member: w.Member, Incarnation: w.Incarnation, Number: w.Number}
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
