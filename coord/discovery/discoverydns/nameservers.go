package discoverydns

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"time"

	"github.com/miekg/dns"

	"github.com/strata-coord/strata/tiers"
)

const (
	// ownLabel is the server's own name within its domain, unless Config.NameServers is set.
	ownLabel = "ns"
	// serversTTL is the TTL of the NS records, in seconds. It is short so that resolvers soon stop
	// using a server that no longer responds.
	serversTTL = 60
)

// serversOf validates the name server names and makes them fully qualified. The default is ownLabel
// within the domain.
func serversOf(names []string, domain string) (servers []string, err error) {
	for _, name := range names {
		if !isHost(name) {
			return nil, fmt.Errorf("dns: invalid name server %q: want a host name such as ns1.example.com: %w", name, tiers.ErrBadArguments)
		}
		servers = append(servers, lower(dns.Fqdn(name)))
	}
	if len(servers) == 0 {
		servers = []string{ownLabel + "." + domain}
	}
	return servers, nil
}

// fillDomain answers SOA and NS queries for the zone apex.
func (s *Server) fillDomain(m *reply, qtype uint16) {
	switch qtype {
	case dns.TypeSOA, dns.TypeANY:
		m.Answer = []dns.RR{s.soa()}
	case dns.TypeNS:
		for _, name := range s.servers {
			h := s.header(s.domain, dns.TypeNS)
			h.Ttl = serversTTL
			m.Answer = append(m.Answer, &dns.NS{Hdr: h, Ns: name})
		}
		if at := s.localAddrFor(m.client); s.isOwn(ownLabel) && at.IsValid() {
			m.Extra = append(m.Extra, s.address(s.servers[0], at.AsSlice()))
		}
	}
}

// isOwn reports whether a label directly below the domain names this server. A service with the
// same name takes precedence.
func (s *Server) isOwn(label string) bool {
	if label != ownLabel || len(s.cfg.NameServers) > 0 {
		return false
	}
	x := s.index.Load()
	return x == nil || len(x.services[label]) == 0
}

// fillOwn answers a query for the server's own name with the address that the client contacted.
func (s *Server) fillOwn(m *reply, qtype uint16) {
	at := s.localAddrFor(m.client)
	if at.Is4() && qtype == dns.TypeA || at.Is6() && qtype == dns.TypeAAAA {
		m.Answer = []dns.RR{s.address(m.Question[0].Name, at.AsSlice())}
	}
}

// localAddrFor returns the server's IP address as seen by the client, or the zero Addr if it is
// unknown.
func (s *Server) localAddrFor(client clientConn) netip.Addr {
	at := ipOf(client.LocalAddr())
	if !at.IsUnspecified() {
		return at
	}
	// The server listens on a wildcard address. Connecting a UDP socket reveals the local address
	// on the route to the client, without sending a packet.
	ctx, cancel := context.WithTimeout(s.ctx, time.Second)
	defer cancel()
	way, err := new(net.Dialer).DialContext(ctx, "udp", client.RemoteAddr().String())
	if err != nil {
		return netip.Addr{}
	}
	defer way.Close()
	return ipOf(way.LocalAddr())
}

// soa returns the zone's SOA record. Its Minttl field is the TTL for negative caching.
func (s *Server) soa() dns.RR {
	return &dns.SOA{
		Hdr: s.header(s.domain, dns.TypeSOA), Ns: s.servers[0], Mbox: "hostmaster." + s.domain,
		// The zone can change at any time, so the serial is the current time, on which all servers
		// roughly agree.
		Serial:  uint32(time.Now().Unix()),
		Refresh: 3600, Retry: 600, Expire: 86400, Minttl: s.ttl,
	}
}
