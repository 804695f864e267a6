package discoverydns

import (
	"context"
	"net/netip"
	"time"

	"github.com/miekg/dns"
)

// rebuildInterval is how long DNS records are cached if they depend on resolved host names. Other
// records are cached until the service's instances change.
const rebuildInterval = time.Second

// rrsetKey identifies one cached set of DNS records of a service. The zone and port must come from
// the instances or the configuration, never from a query, so that queries cannot grow the cache
// without bound.
type rrsetKey struct {
	rrtype uint16 // A, AAAA or SRV
	zone   string // the client's zone; empty for no preference
	port   string // a port name; empty for the instance's main port
}

type cachedRRSet struct {
	set     *rrset
	expires time.Time
}

// hostAddrs maps the host names of instances to their sorted addresses.
type hostAddrs map[string][]netip.Addr

// of returns the addresses of an endpoint.
func (h hostAddrs) of(e endpoint) []netip.Addr {
	if e.addr.IsValid() {
		return []netip.Addr{e.addr}
	}
	return h[e.host]
}

// rrsetFor returns the records that answer a query. The RRset may be empty. For an address query it
// has type CNAME if no instance has a known address.
func (s *Server) rrsetFor(ctx context.Context, v *view, key rrsetKey) (*rrset, error) {
	v.mu.Lock()
	set := v.cached(key)
	v.mu.Unlock()
	if set != nil {
		return set, nil
	}
	if len(v.hosts) > 0 && ctx.Err() != nil { // records without the hosts' addresses would be cached
		return nil, ctx.Err()
	}
	hosts, err := s.resolveHosts(ctx, v.hosts) // may block, so the lock is not held
	v.mu.Lock()
	defer v.mu.Unlock()
	if set = v.cached(key); set == nil {
		set = s.buildRRSet(v, key, hosts)
		if err != nil && len(set.records) == 0 {
			return nil, err
		}
		v.cache[key] = cachedRRSet{set, time.Now().Add(rebuildInterval)}
	}
	return set, nil
}

// cached returns an unexpired RRset, or nil. The caller must hold v.mu.
func (v *view) cached(key rrsetKey) *rrset {
	c := v.cache[key]
	if len(v.hosts) > 0 && !time.Now().Before(c.expires) {
		return nil
	}
	return c.set
}

func (s *Server) buildRRSet(v *view, key rrsetKey, hosts hostAddrs) *rrset {
	collect := func(instances []instance) []record {
		if key.rrtype == dns.TypeSRV {
			return srvRecords(instances, hosts, key.port, v.suffix)
		}
		return addressRecords(instances, hosts, key.rrtype)
	}
	preferred := v.forZone(key.zone)
	records := collect(preferred)
	if len(records) == 0 && key.zone != "" { // the zone lacks this address family or port
		records = collect(v.ready)
	}
	if len(records) > 0 || key.rrtype == dns.TypeSRV {
		return newRRSet(key.rrtype, records)
	}
	for _, i := range v.ready {
		if len(hosts.of(i.endpoint)) > 0 { // a CNAME would hide the other address family
			return newRRSet(key.rrtype, nil)
		}
	}
	// The client's resolver may be able to resolve a name that this server cannot.
	for _, i := range preferred {
		target := dns.Fqdn(i.host)
		if _, internal := s.splitName(target); i.host != "" && !internal {
			r := record{data: []byte(target), target: target, weight: i.weight}
			records = append(records, r)
		}
	}
	return newRRSet(dns.TypeCNAME, records)
}

// addressRecords returns A or AAAA records for the instances. If an instance has several addresses,
// its weight is divided among them.
func addressRecords(instances []instance, hosts hostAddrs, rrtype uint16) []record {
	records := make([]record, 0, len(instances))
	for _, i := range instances {
		start := len(records)
		for _, addr := range hosts.of(i.endpoint) {
			if addressType(addr) == rrtype {
				records = append(records, record{data: addr.AsSlice()})
			}
		}
		for k := start; k < len(records); k++ {
			records[k].weight = i.weight / float64(len(records)-start)
		}
	}
	return records
}

// srvRecords returns a record for each instance that has the port. An instance with an IP address
// gets a target name that ends in suffix.
func srvRecords(instances []instance, hosts hostAddrs, portName, suffix string) []record {
	records := make([]record, 0, len(instances))
	for _, i := range instances {
		port := i.port
		if port != 0 && portName != "" {
			port = uint16(i.ports[portName])
		}
		if port == 0 {
			continue
		}
		target := dns.Fqdn(i.host)
		if i.addr.IsValid() {
			target = hostLabel(i.addr) + suffix
		}
		if data := srvData(port, target); data != nil {
			records = append(records, record{
				data: data, weight: i.weight, target: target, glue: hosts.of(i.endpoint),
			})
		}
	}
	return records
}

func addressType(addr netip.Addr) uint16 {
	if addr.Is4() {
		return dns.TypeA
	}
	return dns.TypeAAAA
}
