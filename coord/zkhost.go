package coord

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/strata-coord/strata/coord/internal/sessions"
	"github.com/strata-coord/strata/internal/sideband"
	"github.com/strata-coord/strata/internal/zkhost"
	"github.com/strata-coord/strata/tiers"
)

var _ zkhost.Node[tiers.Sessions] = (*Node)(nil)

// hostedSessions returns the session table of n, extended to a zkhost.Source.
func hostedSessions(n *Node) tiers.SafeSessions {
	if m, ok := n.backend.(*member); ok {
		return &memberSessions{m.sessions, func() *zkhost.Host { return m.newHost(n) }}
	}

	conn := n.backend.agentConn()
	return conn.HostedSessions(func() *zkhost.Host {
		// The clients of an Auto instance always use its agent, but tools see its current role.
		host := conn.NewHost(n)
		agentInfo := host.Info
		host.Info = func() zkhost.Info {
			if memberOf(n) != nil {
				return n.zooKeeperInfo()
			}
			return agentInfo()
		}
		return host
	})
}

var _ sideband.LeaseRenewer = (*memberSessions)(nil)

type memberSessions struct {
	*sessions.Manager
	zkhost.SourceFunc
}

// newHost describes the voter or replica n to a ZooKeeper listener.
func (m *member) newHost(n *Node) *zkhost.Host {
	cluster, routes := m.settings(), &routeFollower{node: n}
	routes.update()
	host := &zkhost.Host{
		Provider: n, Sessions: m.sessions, Turns: n.entry.Turns, Gate: m.gate(),
		Zxid: m.zxid, ReadOnly: m.readOnly, Alone: m.quorumLost, Gone: n.Expelled,
		ReadyErr: func() error {
			if n.running.Err() != nil {
				return tiers.ErrClosed
			}
			return m.discoveryErr()
		},
		Quarantined: m.quarantined, MajorityOnly: routes.majorityOnly.Load,
		Resyncing:    m.sessions.Resyncing,
		Tasks:        []zkhost.Task{routes.follow, m.disconnectOnQuarantine},
		LocalPaths:   func() []string { return localPaths(m.settings().Routes) },
		InheritsACLs: m.inheritance.enabled, HasCertificates: !m.status().CertificateExpiry.IsZero(),
		// Nobody has configured the addresses. They remain stored, because the listener probes them.
		HidesClientAddresses: !m.hasListing(),
		EnableReconfig:       func() { m.reconfigEnabled.Store(true) },
		Info:                 n.zooKeeperInfo, SessionList: n.zooKeeperSessions,
		EachDataWatch: n.EachDataWatch, WatchesOf: n.WatchesOf,
	}
	host.Timeouts.Tick = cluster.Tick
	host.Timeouts.Min, host.Timeouts.Max = cluster.MinSessionTimeout, cluster.MaxSessionTimeout
	return host
}

// hasListing reports whether the member's Config has a ServerSpec, or a ClientAddress to publish.
func (m *member) hasListing() bool {
	return m.cfg.ServerSpec != "" || m.cfg.ClientAddress != "" && m.cfg.ClientAddress != NoClientAddress
}

// localPaths returns the prefixes of the routes that need no quorum.
func localPaths(routes []Route) (prefixes []string) {
	for _, r := range routes {
		if r.Tier != TierStrong {
			prefixes = append(prefixes, r.Prefix)
		}
	}
	return prefixes
}

// routeFollower applies route changes to a ZooKeeper listener.
type routeFollower struct {
	node         *Node
	majorityOnly atomic.Bool // every route needs a quorum
}

func (f *routeFollower) update() {
	f.majorityOnly.Store(len(localPaths(f.node.Settings().Routes)) == 0)
}

// follow disconnects the clients if a change hides znodes, so that they reread those paths and set
// their watches again. A move keeps the znodes and transfers the watches, so it needs no such
// disconnect.
func (f *routeFollower) follow(ctx context.Context, disconnect func(string)) {
	rerouted, hidden := f.node.Rerouted(), f.node.ZnodesHidden()
	for {
		f.update() // after subscribing, so that no change since newHost is missed

		select {
		case <-ctx.Done():
			return
		case <-rerouted:
			rerouted = f.node.Rerouted()
		case <-hidden:
			hidden = f.node.ZnodesHidden()
			disconnect("routes changed: disconnecting clients so that they reread data and reset their watches")
		}
	}
}

func (m *member) quarantined() bool { return m.strong.DivergenceErr() != nil }

// disconnectOnQuarantine disconnects all clients once if the member is quarantined. Read-only mode
// would keep read-only clients connected, although their watches no longer fire.
func (m *member) disconnectOnQuarantine(ctx context.Context, disconnect func(string)) {
	for {
		changed := m.readOnlyChanged()
		var poll <-chan time.Time
		if m.readOnly() {
			if m.quarantined() {
				disconnect("this member is quarantined: disconnecting clients so that they fail over")
				return
			}
			poll = time.After(time.Second) // a quarantine does not signal if the mode is unchanged
		}
		select {
		case <-ctx.Done():
			return
		case <-changed:
		case <-poll:
		}
	}
}
