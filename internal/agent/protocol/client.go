package protocol

import (
	"slices"

	"github.com/strata-coord/strata/internal/sessioninfo"
)

// ClientClaim is an agent's description of the client of a session.
type ClientClaim struct {
	_msgpack        struct{} `msgpack:",as_array"`
	Own             bool     // the client is the agent's own process, so Address is empty
	Address         string
	Identity        string
	OtherIdentities []string
	Tag             string
	Watches         int64 // the number of watches plus one, or 0 if it is unknown
	FixedTimeout    bool  // see sessioninfo.Record
}

// ClaimOf returns the claim for the client that r describes. r may be nil.
func ClaimOf(r *sessioninfo.Record) ClientClaim {
	d, watches := r.Get()
	return ClientClaim{
		Own: d.Client == "", Address: d.Client, Identity: d.Identity,
		OtherIdentities: d.OtherIdentities, Tag: d.Tag, Watches: int64(watches) + 1,
		FixedTimeout: r != nil && r.FixedTimeout,
	}
}

// Equal reports whether two claims have the same fields.
func (c *ClientClaim) Equal(o *ClientClaim) bool {
	return c.Own == o.Own && c.Address == o.Address && c.Identity == o.Identity &&
		slices.Equal(c.OtherIdentities, o.OtherIdentities) && c.Tag == o.Tag &&
		c.Watches == o.Watches && c.FixedTimeout == o.FixedTimeout
}

// Size returns an upper bound on the encoded size of a ClientUpdate with this claim.
func (c *ClientClaim) Size() int {
	n := 41 + len(c.Address) + len(c.Identity) + len(c.Tag)
	for _, name := range c.OtherIdentities {
		n += 3 + len(name)
	}
	return n
}

// ClientUpdate replaces the claim for an attached session. A list of them may follow the session
// IDs in a KindTouch request.
type ClientUpdate struct {
	_msgpack struct{} `msgpack:",as_array"`
	Session  int64
	Client   ClientClaim
}
