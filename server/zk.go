package server

import (
	"context"
	"errors"
	"fmt"
	"net"

	"github.com/strata-coord/strata/internal/sys/netlisten"
	"github.com/strata-coord/strata/internal/zkhost"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/zkcompat"
)

// serveZK starts the ZooKeeper listeners. dir is the server's directory, or empty.
func (s *Server) serveZK(node tiers.Provider, dir string) error {
	zk, host := &s.cfg.ZK, s.newZKHost(node, dir)
	c := zkcompat.Config{
		Listen: s.zkListener, Node: host, Logger: s.log, Traffic: s.api.requests.Sink,
		FourLetterWords: zk.FourLetterWords, MaxFrame: int(zk.MaxFrame),
		MaxPerAddress: zk.MaxPerAddress, MaxMemory: int(zk.ClientMemory),
	}
	if zk.Reconfig && !host.Agent {
		c.Reconfig = s.member.node.Load().Reconfig
		host.EnableReconfig() // even without a listener, because other members can have one
	}
	if s.zkListener == nil && s.zkTLSListener == nil {
		return nil
	}

	c.MaxConnections = s.maxConnections()
	if s.zkIPv6Listener != nil {
		c.Listen = &netlisten.Localhost{Listener: s.zkListener, IPv6: s.zkIPv6Listener}
	}
	s.zkAuth.apply(&c, s.zkTLSListener)
	clients, err := zkcompat.Listen(c)
	if err != nil {
		return fmt.Errorf("serve ZooKeeper clients: %w", err)
	}
	s.clients.Store(clients)
	return nil
}

// newZKHost returns the node's own description, with the parts that depend on the server.
func (s *Server) newZKHost(node tiers.Provider, dir string) *zkhost.Host {
	host := zkhost.New(node.Tier(), nil)
	host.Gate = s.api.limits.Gate
	host.HidesClientAddresses = host.HidesClientAddresses || s.defaultsClientAddress
	if host.Agent {
		host.Dir = dir
	}
	if _, known := openFiles(); known {
		host.Descriptors = s.admin.waiting.descriptors
	}

	nodeInfo := host.Info
	host.Info = func() zkhost.Info {
		i := nodeInfo()
		i.Started = s.started
		if i.Watches > 0 { // only members count them
			i.Watches = s.member.ownWatches.countClients(s.member.node.Load())
		}
		return i
	}
	return host
}

// closeZK closes the ZooKeeper listeners and their connections.
func (s *Server) closeZK(ctx context.Context) error {
	if clients := s.clients.Load(); clients != nil {
		return clients.Close(ctx)
	}
	var errs []error
	for _, l := range []net.Listener{s.zkListener, s.zkIPv6Listener, s.zkTLSListener} {
		if l != nil {
			errs = append(errs, l.Close())
		}
	}
	return errors.Join(errs...)
}
