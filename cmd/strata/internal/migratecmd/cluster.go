package migratecmd

import (
	"cmp"
	"strings"
	"time"

	"github.com/strata-coord/strata/cmd/strata/internal/migrate/cutover"
	"github.com/strata-coord/strata/cmd/strata/internal/migrate/zkdata"
	"github.com/strata-coord/strata/internal/migration"
)

// cluster returns the initial configuration of the Strata cluster that the cutover p creates. It
// must be identical on all servers, so the preflight check compares the settings that it uses.
func (h *host) cluster(p *cutover.Plan, tree *zkdata.Tree) *migration.Cluster {
	c := &migration.Cluster{Key: p.Key, Zxid: p.Position.NextZxid, Time: p.Time, Members: h.members}
	if len(h.zoo.Servers) == 0 {
		c.Members = []migration.Member{{Name: h.name, Address: h.member.Bind, Voter: true}}
	}
	c.Config = p.Position.Config
	shared := h.sharedSettings()
	containers, ttls := tree.Features()
	c.State = migration.State{
		Phase: migration.Reversible, NoContainers: !containers,
		NoTTLs: !containers || !ttls && !shared.ttls,
	}
	c.Tick, c.MinSessionTimeout, c.MaxSessionTimeout = shared.tick, shared.shortest, shared.longest
	admitTimeouts(c, tree.Sessions)
	return c
}

// sharedSettings are this server's settings that a cutover stores in the new cluster's replicated
// state. They must therefore be the same on all servers.
type sharedSettings struct {
	tick, shortest, longest time.Duration
	ttls                    bool
}

func (h *host) sharedSettings() sharedSettings {
	c := h.member.NodeConfig(nil)
	tick := cmp.Or(c.Tick, 2*time.Second)
	return sharedSettings{
		tick, cmp.Or(c.MinSessionTimeout, 2*tick), cmp.Or(c.MaxSessionTimeout, 20*tick),
		strings.EqualFold(h.zoo.Keys["extendedTypesEnabled"], "true"),
	}
}
