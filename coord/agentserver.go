package coord

import (
	"cmp"
	"fmt"
	"net"
	"net/netip"

	"github.com/strata-coord/strata/coord/internal/datadir"
	"github.com/strata-coord/strata/coord/limits"
	"github.com/strata-coord/strata/internal/peernet"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/remote"
	"github.com/strata-coord/strata/traffic"
	"github.com/strata-coord/strata/traffic/tally"
)

const defaultMaxAgents = 10_000

// serveAgents serves programs that are not members, on the members' address.
func serveAgents(m *member) *remote.Server {
	h := remote.Host{
		Member: m.cfg.Name, Cluster: m.clusterName, Tier: m.tier, Sessions: m.sessions,
		Outcome: m.outcomeOf, Proves: m.sessions.Proves, Feeder: &feeds{m},
		Routes: func() []string {
			s := m.agreement.Current()
			return s.Prefixes()
		},
		Changed: m.rerouted, Ready: m.discoveryErr, Who: whoIsAgent,
		Members: m.roster.LiveAddresses, Alone: m.alone, AloneChanged: m.readOnlyChanged,
		Leads: m.strong.Leads,
		Most:  cmp.Or(m.cfg.MaxAgents, defaultMaxAgents), MaxTxn: m.cfg.MaxTxn,
		Logger: m.log.With("for", "agents"),
	}
	if m.cfg.Traffic != nil || m.cfg.Tracer != nil || m.cfg.Limits != nil {
		h.TierFor = m.forAgent
	}
	return remote.Serve(m.port.Listener(peernet.Agents), h)
}

// forAgent is the tree for one agent: Config.Limits hold its requests back, and Config.Traffic is
// told of those that are answered.
func (m *member) forAgent(from net.Addr, who *remote.Agent) tiers.Tier {
	c := tally.Config{Sink: m.cfg.Traffic, Mute: who.Name, Tracer: m.cfg.Tracer,
		Kind: traffic.Serves}
	c.Client, _ = netip.ParseAddrPort(from.String()) // or it is unknown
	return limits.Over(tally.New(c).Over(m.tier), m.cfg.Limits, c.Client.Addr(), who.Name,
		who.Identities...)
}

// clusterName is that of the member's cluster; a new one has it in its log before it is noted.
func (m *member) clusterName() string {
	return cmp.Or(m.affiliation.ClusterID(), datadir.ClusterID(m.strong.Key()))
}

// feeds tell agents of the changes of a member's trees.
type feeds struct{ m *member }

// Feed begins a feed of the tree that has q.Path. Where other trees are mounted below it there is
// none: agents then read at the member.
func (f *feeds) Feed(q tiers.FeedQuery) (tiers.Feed, error) {
	_, t := f.m.table.Router.Route(q.Path)
	feeder, ok := tiers.TreeOf(t).(tiers.Feeder)
	for _, r := range f.m.settings().Routes {
		ok = ok && (r.Prefix == q.Path || !tiers.AtOrBelow(r.Prefix, q.Path))
	}
	if !ok {
		return nil, &tiers.OpError{Op: "feed", Path: q.Path, Err: fmt.Errorf(
			"%w: its tree tells no changes", tiers.ErrUnavailable)}
	}
	return feeder.Feed(q)
}

// whoIsAgent finds out who has connected. Plain streams are only taken from agents where everybody
// who reaches the members' address is believed to be a member.
func whoIsAgent(c net.Conn) (remote.Agent, error) {
	subject, anybody, err := peernet.AgentOf(c)
	if err != nil || anybody {
		a := remote.Agent{Trusted: anybody, Relayed: peernet.Relayed(c)}
		if host, _, err := net.SplitHostPort(c.RemoteAddr().String()); err == nil && !a.Relayed {
			a.Name = host
		}
		return a, err
	}
	a := remote.Agent{
		Identities: []tiers.Identity{{Scheme: "x509", ID: subject}}, Relayed: peernet.Relayed(c),
	}
	a.From, _, err = net.SplitHostPort(c.RemoteAddr().String())
	if err == nil && !a.Relayed { // else it is the relay's
		a.Identities = append(a.Identities, tiers.Identity{Scheme: "ip", ID: a.From})
	}
	return a, err
}
