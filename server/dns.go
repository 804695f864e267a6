package server

import (
	"context"
	"errors"
	"net"

	"github.com/strata-coord/strata/coord/discovery"
	"github.com/strata-coord/strata/coord/discovery/catalog"
	"github.com/strata-coord/strata/coord/discovery/discoverydns"
	"github.com/strata-coord/strata/coord/discovery/discoveryprom"
	"github.com/strata-coord/strata/internal/sys/netlisten"
)

// dnsFrontend serves the service catalog over DNS and as metrics.
type dnsFrontend struct {
	metrics *discoveryprom.Metrics
	tcp     net.Listener // nil if DNS is disabled
	udp     net.PacketConn
	catalog *catalog.Catalog     // nil before serveDNS
	server  *discoverydns.Server // owns tcp and udp once it is set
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

// serveDNS opens the service catalog and starts the DNS listener. The ready function reports
// whether a member's catalog is complete, and is nil for agents. A member exports metrics of all
// services, and an agent only of those that are queried.
func (s *Server) serveDNS(node discovery.Reader, ready func() error) (err error) {
	d := &s.dns
	if d.tcp == nil && ready == nil {
		return nil // an unused catalog would put needless load on the members
	}
	d.catalog, err = catalog.Open(catalog.Config{Node: node, Options: s.discoveryOptions()})
	if err != nil {
		return err
	}
	d.metrics.SetServices(d.catalog, ready != nil)
	if d.tcp == nil {
		return nil
	}
	c := s.cfg.DNS.serverConfig()
	c.Services, c.Ready, c.Logger, c.Failed = d.catalog, ready, s.log, s.finish
	if d.server, err = discoverydns.Serve(d.tcp, d.udp, c); err != nil {
		return err
	}
	d.metrics.SetDNS(d.server)
	return nil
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
	return err
}
