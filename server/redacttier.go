package server

import (
	"bytes"
	"context"

	"github.com/strata-coord/strata/tiers"
)

// configPath is the znode from which clients learn the member addresses.
const configPath = "/zookeeper/config"

// redactTier hides the members' client addresses from the clients of an agent. Otherwise Curator
// would leave the agent and connect to them directly.
type redactTier struct{ tiers.Tier }

func (d redactTier) Read(ctx context.Context, q tiers.Query) (tiers.View, error) {
	v, err := d.Tier.Read(ctx, q)
	if q.Path == configPath {
		v = redactClientAddresses(v)
	}
	return v, err
}

func (d redactTier) Follow(ctx context.Context, q tiers.Query, after *tiers.Pending) *tiers.Pending {
	p := d.Tier.Follow(ctx, q, after)
	if q.Path != configPath {
		return p
	}
	changed := new(tiers.Pending)
	changed.SetPlace(p.Place())
	p.Then(func(r tiers.Receipt, err error) {
		r.View = redactClientAddresses(r.View)
		changed.Complete(r, err)
	})
	return changed
}

// redactClientAddresses removes the suffix from lines like
// server.N=HOST:PORT:PORT:ROLE;CLIENT-ADDRESS.
func redactClientAddresses(v tiers.View) tiers.View {
	if v.Data == nil {
		return v
	}
	lines := bytes.Split(v.Data, []byte("\n"))
	for i, line := range lines {
		lines[i], _, _ = bytes.Cut(line, []byte(";"))
	}
	v.Data = bytes.Join(lines, []byte("\n"))
	v.Stat.DataLength = int32(len(v.Data))
	return v
}

// Uncopied implements tiers.CacheBypasser.
func (d redactTier) Uncopied() tiers.Tier {
	return redactTier{tiers.Uncopied(d.Tier)}
}
