package server

import (
	"bytes"
	"context"

	"github.com/strata-coord/strata/tiers"
)

// configPath is the znode from which clients learn where the members are.
const configPath = "/zookeeper/config"

// redactTier is a cluster's tree for the clients of an agent. It does not tell them where members
// serve clients: Curator goes there as soon as it knows, away from the agent.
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

// redactClientAddresses cuts what is behind the semicolon of server.N=HOST:PORT:PORT:ROLE;CLIENT-ADDRESS.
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
