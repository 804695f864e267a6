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
	// ownLabel is this server's name in its domain, unless it was told others.
	ownLabel = "ns"
	// serversTTL is for how many seconds resolvers keep the names of the servers: they ask again
	// before they have been without an answer for long.
	serversTTL = 60
)

// serversOf completes the names of the domain's servers.
func serversOf(names []string, domain string) (servers []string, err error) {
	for _, name := range names {
		if !isHost(name) {
			return nil, fmt.Errorf("dns: %q is no name of a server: want one like "+
				"ns1.example.com: %w", name, tiers.ErrBadArguments)
		}
		servers = append(servers, lower(dns.Fqdn(name)))
	}
	if len(servers) == 0 {
		servers = []string{ownLabel + "." + domain}
	}
	return servers, nil
}

// fillDomain answers what is asked of the domain itself.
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
		if at := s.here(m.client); s.isOwn(ownLabel) && at.IsValid() {
			m.Extra = append(m.Extra, s.address(s.servers[0], at.AsSlice()))
		}
	}
}

// isOwn tells whether a label before the domain is this server's. A service of that name goes
// first.
func (s *Server) isOwn(label string) bool {
	if label != ownLabel || len(s.cfg.NameServers) > 0 {
		return false
	}
	x := s.index.Load()
	return x == nil || len(x.services[label]) == 0
}

// fillOwn answers with the address at which the client has asked.
func (s *Server) fillOwn(m *reply, qtype uint16) {
	at := s.here(m.client)
	if at.Is4() && qtype == dns.TypeA || at.Is6() && qtype == dns.TypeAAAA {
		m.Answer = []dns.RR{s.address(m.Question[0].Name, at.AsSlice())}
	}
}

// here is the address of this server as a client knows it; invalid if it has none.
func (s *Server) here(client dns.ResponseWriter) netip.Addr {
	at := ipOf(client.LocalAddr())
	if !at.IsUnspecified() {
		return at
	}
	// The port is open at all addresses of the host. The one on the way to the client is known
	// without a word to it.
	ctx, cancel := context.WithTimeout(s.ctx, time.Second)
	defer cancel()
	way, err := new(net.Dialer).DialContext(ctx, "udp", client.RemoteAddr().String())
	if err != nil {
		return netip.Addr{}
	}
	defer way.Close()
	return ipOf(way.LocalAddr())
}

// soa is the domain's own record. Its last field is for how long resolvers believe that there is
// nothing.
func (s *Server) soa() dns.RR {
	return &dns.SOA{
		Hdr: s.header(s.domain, dns.TypeSOA), Ns: s.servers[0], Mbox: "hostmaster." + s.domain,
		// What is there can change at any time, and all servers have about the same number.
		Serial:  uint32(time.Now().Unix()),
		Refresh: 3600, Retry: 600, Expire: 86400, Minttl: s.ttl,
	}
}
