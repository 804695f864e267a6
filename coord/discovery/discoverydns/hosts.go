package discoverydns

import (
	"context"
	"errors"
	"maps"
	"net/netip"
	"slices"

	"github.com/miekg/dns"

	"github.com/strata-coord/strata/coord/discovery/catalog"
)

// maxAliases limits how many service names are followed to resolve one instance's host name, when
// that name points into the server's own domain.
const maxAliases = 8

// resolveHosts resolves the host names of instances. The server has to do this itself: stub
// resolvers and forwarders such as dnsmasq do not follow a CNAME, and a CNAME cannot represent more
// than one instance. Names that do not resolve have no addresses in the result. The error
// reports a service that could not be loaded; the result is then incomplete, but usable.
func (s *Server) resolveHosts(ctx context.Context, hosts []string) (hostAddrs, error) {
	expansions := make([]expansion, len(hosts))
	var external []string
	var loadErr error
	for i, host := range hosts {
		if err := s.expand(ctx, host, &expansions[i]); err != nil {
			loadErr = err
		}
		external = append(external, expansions[i].external...)
	}
	found := s.hosts.lookup(ctx, external)
	resolved := make(hostAddrs, len(hosts))
	for i, e := range expansions {
		for _, name := range e.external {
			e.addrs = append(e.addrs, found[name]...)
		}
		slices.SortFunc(e.addrs, netip.Addr.Compare)
		resolved[hosts[i]] = slices.Compact(e.addrs)
	}
	return resolved, loadErr
}

// expansion collects the result of resolving a host name that may refer to other services in the
// server's own domain.
type expansion struct {
	addrs    []netip.Addr
	external []string // host names in other domains
	visited  []string // names in the server's domain; breaks cycles
}

// expand resolves an instance's host name into e. A name in the server's own domain is looked up in
// the service catalog rather than through the system resolver, which may not know the domain. If
// such names formed a cycle, the resolver's cached addresses would also never expire.
func (s *Server) expand(ctx context.Context, host string, e *expansion) error {
	name := dns.Fqdn(host)
	labels, internal := s.splitName(name)
	if !internal {
		e.external = append(e.external, host)
		return nil
	}
	if len(labels) == 0 || len(e.visited) == maxAliases || slices.Contains(e.visited, name) {
		return nil
	}
	e.visited = append(e.visited, name)
	t, v, err := s.findView(ctx, labels)
	switch {
	case errors.Is(err, catalog.ErrNoService), errors.Is(err, errAmbiguous):
		return nil
	case err != nil || v == nil || t.srv:
		return err
	case t.host.IsValid():
		e.addrs = append(e.addrs, t.host)
		return nil
	}
	hosts := make(map[string]bool)
	for _, i := range v.forZone(t.zone) {
		if i.addr.IsValid() {
			e.addrs = append(e.addrs, i.addr)
		} else if i.host != "" {
			hosts[i.host] = true
		}
	}
	for _, host := range slices.Sorted(maps.Keys(hosts)) {
		if err := s.expand(ctx, host, e); err != nil {
			return err
		}
	}
	return nil
}
