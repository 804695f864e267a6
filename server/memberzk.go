package server

import (
	"context"
	"net"
	"time"

	"github.com/strata-coord/strata/coord"
	"github.com/strata-coord/strata/internal/apptier"
	"github.com/strata-coord/strata/internal/resolver"
	"github.com/strata-coord/strata/zkcompat"
)

// zkConfig returns the member's part of the ZooKeeper server configuration. Client handshakes are
// refused until the member is ready, or can at least serve service discovery.
func (v *memberBackend) zkConfig(node *coord.Node) zkcompat.Config {
	cluster := node.Settings()
	c := zkcompat.Config{
		Tier: node.Tier(), Sessions: node.Sessions(), Server: v.srv.serverInfo,
		Applied: node.Zxid, Ready: v.discoveryErr, ReadOnly: node.ReadOnly, Alone: node.QuorumLost,
		Gone: node.Expelled, Quarantined: v.quarantined.Load,
		MajorityOnly: allNeedQuorum(cluster.Routes),
		SessionList:  v.sessionList, EachDataWatch: node.EachDataWatch, WatchesOf: node.WatchesOf,
		Tick: cluster.Tick, MinTimeout: cluster.MinSessionTimeout,
		MaxTimeout:    cluster.MaxSessionTimeout,
		InheritsACLs:  node.InheritsACLs,
		SyncedServers: func() []int64 { return syncedServers(node) },
		AllowX509ACLs: !node.Status().CertificateExpiry.IsZero(),
	}
	c.LocalPaths = func() (prefixes []string) {
		for _, r := range node.Settings().Routes {
			if r.Tier != coord.TierStrong {
				prefixes = append(prefixes, r.Prefix)
			}
		}
		return prefixes
	}
	if _, tcp := v.srv.zkListener.(*net.TCPListener); tcp {
		c.DialMember = dialClientPort
	}
	member, _ := entryOf(node).Startup.(apptier.Member) // other roles do not use this backend
	switch {
	case v.srv.cfg.ZK.Reconfig:
		c.Reconfig = node.Reconfig
		member.EnableReconfig()
	case v.srv.defaultsClientAddress || !member.HasListing():
		// Curator would replace its connect string with addresses that nobody has configured. They
		// remain stored, because DialMember needs them. Hiding only some would shrink its list.
		c.RedactConfig = redactClientAddresses
	}
	return c
}

// dialClientPort implements zkcompat.Config.DialMember.
func dialClientPort(ctx context.Context, addr string) (net.Conn, error) {
	d := resolver.Dialer{KeepAliveConfig: net.KeepAliveConfig{
		Enable: true, Idle: time.Second, Interval: time.Second, Count: 3,
	}}
	return d.DialContext(ctx, "tcp", addr)
}

// sessionList lists the sessions that the member knows.
func (v *memberBackend) sessionList() (list []zkcompat.SessionInfo) {
	node := v.node.Load()
	if node == nil {
		return nil
	}
	for _, s := range node.SessionList() {
		list = append(list, zkcompat.SessionInfo{ID: s.ID, Timeout: s.Timeout, Heard: s.Heard,
			Ephemerals: s.Ephemerals})
	}
	return list
}
