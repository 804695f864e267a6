package server

import (
	"context"
	"errors"
	"net"
	"strings"
	"sync/atomic"

	"github.com/strata-coord/strata/coord/discovery"
	"github.com/strata-coord/strata/coord/discovery/catalog"
	"github.com/strata-coord/strata/coord/discovery/discoverydns"
	"github.com/strata-coord/strata/coord/discovery/discoveryprom"
	"github.com/strata-coord/strata/internal/auth/identity"
	"github.com/strata-coord/strata/internal/sys/netlisten"
	"github.com/strata-coord/strata/tiers"
)

// dnsFrontend serves the service catalog over DNS and as metrics.
type dnsFrontend struct {
	metrics *discoveryprom.Metrics
	tcp     net.Listener // nil if DNS is disabled
	udp     net.PacketConn
	catalog *catalog.Catalog     // nil before serveDNS
	server  *discoverydns.Server // nil before startDNS; owns tcp and udp once it is set

	protected *catalog.Catalog // ignores ACLs, so it serves only totals in metrics; nil for agents

	served atomic.Pointer[catalog.Catalog] // catalog, once DNS serves it
}

func (d *dnsFrontend) bind(addr string) error {
	if addr == "" {
		return nil
	}
	tcp, udp, err := discoverydns.Ports(context.Background(), addr)
	if err != nil {
		return netlisten.Explain("Config.DNSListen", addr, err)
	}
	d.tcp, d.udp = tcp, udp
	return nil
}

// startDNS starts the DNS listener, unless it is disabled or already running. It is called before
// the node is opened, because an open port that does not respond makes resolvers time out. An agent
// holds queries for a short time until serveDNS provides the catalog. A member fails them
// immediately until its data is complete, because its clients can try another member.
func (s *Server) startDNS() (err error) {
	d := &s.dns
	if d.tcp == nil || d.server != nil {
		return nil
	}
	c := s.cfg.DNS.serverConfig()
	c.Logger, c.Failed = s.log, s.finish
	if s.agent == nil {
		c.Ready = s.member.discoveryErr
	}
	if d.server, err = discoverydns.Serve(d.tcp, d.udp, c); err != nil {
		return err
	}
	d.metrics.SetDNS(d.server)
	return nil
}

// serveDNS opens the service catalog and passes it to the DNS listener. A member exports metrics of
// all services, and an agent only of those that are queried.
func (s *Server) serveDNS(node discovery.Reader) (err error) {
	d, isMember := &s.dns, s.agent == nil
	if d.tcp == nil && !isMember {
		return nil // an unused catalog would put needless load on the members
	}
	services := catalog.Config{Node: node, Options: s.discoveryOptions()}
	if d.tcp != nil {
		services.OnUnreadable = func(path string) {
			s.log.Warn("DNS cannot read a path of service discovery: "+dnsRemedy, "path", path)
		}
	}
	d.catalog, err = catalog.Open(services)
	if err != nil {
		return err
	}
	d.metrics.SetServices(d.catalog, isMember)
	if isMember {
		super := superReader{node, tiers.As(node.Tier(), identity.Super())}
		d.protected, err = catalog.Open(catalog.Config{Node: super, Options: services.Options})
		if err != nil {
			return err
		}
		d.metrics.SetProtectedServices(d.protected)
	}
	if d.tcp == nil {
		return nil
	}
	d.server.SetServices(d.catalog)
	d.served.Store(d.catalog)
	return nil
}

// superReader reads a member's znodes regardless of their ACLs.
type superReader struct {
	node discovery.Reader
	tier tiers.Tier
}

var _ tiers.QuorumReporter = superReader{}

// Tier implements discovery.Reader.
func (r superReader) Tier() tiers.Tier { return r.tier }

// Alone implements tiers.QuorumReporter.
func (r superReader) Alone() bool { return tiers.Alone(r.node) }

const dnsRemedy = `it serves only world-readable services, so run "strata acl grant world:anyone:r PATH" to publish them`

// warnings names the paths that ACLs hide from DNS, if there are any.
func (d *dnsFrontend) warnings() []string {
	services := d.served.Load()
	if services == nil {
		return nil
	}
	paths := services.Unreadable()
	if len(paths) == 0 {
		return nil
	}
	if len(paths) > maxNamedPaths {
		paths = append(paths[:maxNamedPaths], "and more")
	}
	return []string{"DNS cannot read " + strings.Join(paths, ", ") + ": " + dnsRemedy}
}

// discoveryOptions returns the options with which the server watches services.
func (s *Server) discoveryOptions() []discovery.Option {
	if s.cfg.ConfirmInstances == 0 {
		return nil
	}
	check := discovery.TCP("", s.cfg.ConfirmInstances)
	return []discovery.Option{discovery.Confirm(s.dns.metrics.Check(check))}
}

func (d *dnsFrontend) close() (err error) {
	switch {
	case d.server != nil:
		err = d.server.Close()
	case d.tcp != nil:
		err = errors.Join(d.tcp.Close(), d.udp.Close())
	}
	if d.catalog != nil {
		d.catalog.Close()
	}
	if d.protected != nil {
		d.protected.Close()
	}
	return err
}
