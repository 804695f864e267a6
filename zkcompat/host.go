package zkcompat

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"time"

	"github.com/strata-coord/strata/internal/apptier"
	"github.com/strata-coord/strata/internal/buildinfo"
	"github.com/strata-coord/strata/internal/resolver"
	"github.com/strata-coord/strata/internal/zkhost"
	"github.com/strata-coord/strata/tiers"
)

// findHost describes the node on which the server runs, or else a standalone server.
func (c *Config) findHost() (*zkhost.Host, error) {
	var host *zkhost.Host
	switch node := c.Node.(type) {
	case nil:
		host = cmp.Or(zkhost.New(c.Tier, c.Sessions), new(zkhost.Host))
	case *zkhost.Host:
		host = node
	default:
		if host = zkhost.New(node.Tier(), nil); host == nil {
			return nil, fmt.Errorf("zkcompat: Config.Node is a %T: want a *coord.Node or an *agent.Agent", node)
		}
	}
	if host.Provider != nil && c.replacesTierOf(host) {
		// A client would restore its watches by the node's zxid, and so miss changes.
		host.Zxid = func() tiers.Zxid { return 0 }
	}
	host.SetDefaults()
	return host, nil
}

// replacesTierOf reports whether c.Tier serves its root from another tier than node does, so that
// its zxids may be unrelated to the node's. A wrapper forwards the node's contracts.
func (c *Config) replacesTierOf(node tiers.Provider) bool {
	if c.Tier == nil || apptier.EntryOf(c.Tier) != nil {
		return false
	}
	return c.Tier.Contract("/").Tier != node.Tier().Contract("/").Tier
}

// attachToHost completes the server's host, tier and session table. It must follow the validation
// of the configuration, because it changes the node.
func (s *Server) attachToHost() {
	cfg, host := &s.cfg, &s.host
	if cfg.Reconfig != nil && host.EnableReconfig != nil {
		host.EnableReconfig()
		host.HidesClientAddresses = false // the clients manage them
	}
	if _, tcp := socketsOf(cfg.Listen)[0].Listener.(*net.TCPListener); tcp && host.Provider != nil {
		host.DialMember = dialClientPort
	}

	// Without the deadlines, a client could consider itself connected after it has lost a lock.
	table, safe := cfg.Sessions.(tiers.SafeSessions)
	if !safe && host.Sessions != nil {
		table = wrappedSessions{cfg.Sessions, host.Sessions}
	}
	s.stopOffline = func() {}
	if host.ServeOffline != nil {
		cfg.Tier, table, s.stopOffline = host.ServeOffline(cfg.Tier, table)
		cfg.Sessions = table
	}
	s.leases.init(s, table)
}

// wrappedSessions adds the deadlines of a node's session table to a wrapper that hides them.
type wrappedSessions struct {
	tiers.Sessions
	inner tiers.SafeSessions
}

func (w wrappedSessions) SafeUntil(id tiers.SessionID) time.Time { return w.inner.SafeUntil(id) }

// dialClientPort implements zkhost.Host.DialMember.
func dialClientPort(ctx context.Context, addr string) (net.Conn, error) {
	d := resolver.Dialer{KeepAliveConfig: net.KeepAliveConfig{
		Enable: true, Idle: time.Second, Interval: time.Second, Count: 3,
	}}
	return d.DialContext(ctx, "tcp", addr)
}

// info returns the node's state for four-letter words and AdminServer commands.
func (s *Server) info() serverInfo {
	i, build := s.host.Info(), buildinfo.Read()
	i.Version = cmp.Or(i.Version, build.Version)
	i.Built = cmp.Or(i.Built, build.Time, time.Unix(0, 0))
	i.Started = cmp.Or(i.Started, s.started)
	return serverInfo(i)
}

// serverInfo adds ZooKeeper's formats to the node's state.
type serverInfo zkhost.Info
