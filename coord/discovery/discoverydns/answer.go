package discoverydns

import (
	"context"
	"errors"
	"net"
	"strings"

	"github.com/miekg/dns"

	"github.com/strata-coord/strata/coord/discovery"
	"github.com/strata-coord/strata/coord/discovery/catalog"
)

var (
	errAmbiguous = errors.New("the DNS name matches several names that differ only in case")
	errUnlisted  = errors.New("the DNS name may belong to another service, and the services cannot be listed")
)

// newReply starts the response to a query. If the query is invalid or refused, the response is
// complete, and its Rcode is not RcodeSuccess. The response does not retain q.
func (s *Server) newReply(q *dns.Msg, client clientConn) *reply {
	m := &reply{Msg: new(dns.Msg).SetReply(q), client: client, ttl: s.ttl}
	m.Compress = true
	if opt := q.IsEdns0(); opt != nil {
		m.SetEdns0(maxUDP, opt.Do())
		if opt.Version() != 0 {
			m.Rcode = dns.RcodeBadVers
			return m
		}
	}

	switch {
	case q.Opcode != dns.OpcodeQuery:
		m.Rcode = dns.RcodeNotImplemented
		return m
	case len(q.Question) != 1:
		m.Rcode = dns.RcodeFormatError
		return m
	}
	name, qtype := lower(q.Question[0].Name), q.Question[0].Qtype
	labels, ours := s.splitName(name)
	if !ours || q.Question[0].Qclass != dns.ClassINET || qtype == dns.TypeAXFR ||
		qtype == dns.TypeIXFR {
		m.Rcode = dns.RcodeRefused
	}
	m.labels = labels
	return m
}

// finish completes a response, given the result of the last call of fill.
func (s *Server) finish(m *reply, err error) {
	switch {
	case errors.Is(err, catalog.ErrNoService):
		m.Rcode = dns.RcodeNameError
	case errors.Is(err, errAmbiguous):
		m.Rcode = dns.RcodeServerFailure
		explain(m, dns.ExtendedErrorCodeOther, errAmbiguous.Error())
		return
	case err != nil:
		s.cfg.Logger.Debug("cannot answer DNS query", "name", lower(m.Question[0].Name), "err", err)
		m.Rcode = dns.RcodeServerFailure
		explain(m, dns.ExtendedErrorCodeNotReady, "") // the cause may reveal internal details
		return
	}

	m.Authoritative = true
	// Resolvers cache a negative response only if it has the SOA record (RFC 2308).
	if m.empty() {
		m.Ns = []dns.RR{s.soa()}
	}
}

// splitName returns the labels of a query name that precede the server's domain. The boolean result
// is false if the name is in another domain.
func (s *Server) splitName(name string) (labels []string, ours bool) {
	if name == s.domain {
		return nil, true
	}
	rest, ours := strings.CutSuffix(name, "."+s.domain)
	if !ours || !dns.IsSubDomain(s.domain, name) { // a dot may be part of a label
		return nil, false
	}
	return labelsOf(rest), true
}

// find looks up a query name, given as the labels that precede the server's domain. It returns
// catalog.ErrNoService for an unknown name.
func (s *Server) find(ctx context.Context, labels []string) (target, error) {
	services, err := s.awaitServices(ctx)
	if err != nil {
		return target{}, err
	}
	if l := services.Known(); l != nil {
		if t, ok := s.indexFor(l).find(labels); ok {
			return t, nil
		}
	}
	l, err := services.List(ctx) // the service may have just been created
	if err != nil {
		t, ok := findUnlisted(ctx, services, labels)
		if !ok {
			return target{}, err
		}
		return t, nil
	}
	if t, ok := s.indexFor(l).find(labels); ok {
		return t, nil
	}
	return target{}, catalog.ErrNoService
}

// findUnlisted looks up a query name while the list of services has never been read. An offline
// agent can have a service without that list, for example if the list spans two routes.
//
// It tries the services that the name can refer to, in their usual order, and skips those that the
// node cannot read. It finds only lower-case services, which no other spelling can hide. ok is
// false if the answer is unknown.
func findUnlisted(ctx context.Context, c *catalog.Catalog, labels []string) (t target, ok bool) {
	undecided := false
	x := index{exists: func(name string) bool {
		if undecided || strings.Contains(name, "/") {
			return false
		}
		_, err := c.Service(ctx, name)
		// A service that is still loading takes precedence over the later candidates.
		undecided = err != nil && ctx.Err() != nil || errors.Is(err, discovery.ErrTooMany)
		return err == nil
	}}
	t, ok = x.find(labels)
	t.unlisted = true
	// Resolvers that minimize their queries request the parent of an SRV name first. Other parents
	// look like the names of services.
	return t, ok && (len(t.services) > 0 || isProtocol(labels[0]))
}

// errMissing returns the error for a target whose service, instance or port does not exist.
func (t target) errMissing() error {
	if t.unlisted {
		return errUnlisted
	}
	return catalog.ErrNoService
}

// indexFor returns the mapping from DNS names to services for the given list of services, and logs
// new name conflicts.
func (s *Server) indexFor(l *catalog.Listing) *index {
	old := s.index.Load()
	if old != nil && old.listing == l {
		return old
	}
	x := newIndex(l)
	if !s.index.CompareAndSwap(old, x) {
		return x
	}
	for key, names := range x.services {
		if len(names) > 1 && (old == nil || len(old.services[key]) < len(names)) {
			s.cfg.Logger.Warn("service names differ only in case; DNS serves only a lower-case one",
				"services", names)
		}
	}
	return x
}

// findView looks up a query name and loads the instances of its service. The view is nil for a name
// that exists only as the parent of other names. In the returned target, the availability zone and
// port name are spelled as the instances spell them, and the zone defaults to Config.Zone.
func (s *Server) findView(ctx context.Context, labels []string) (target, *view, error) {
	t, err := s.find(ctx, labels)
	if err != nil || len(t.services) == 0 {
		return t, nil, err
	}
	name, err := t.services.choose()
	if err != nil {
		return t, nil, err
	}
	watcher, err := s.services.Load().Service(ctx, name)
	if errors.Is(err, catalog.ErrNoService) {
		err = t.errMissing()
	}
	if err != nil {
		return t, nil, err
	}
	v := discovery.Derive(watcher, viewKey{s}, func(set *discovery.Set) *view {
		return newView(set, "."+escapeName(lower(name))+"."+s.domain)
	})
	if t.host.IsValid() && !v.addrs[t.host] {
		return t, nil, t.errMissing()
	}
	if t.zone == "" {
		t.zone = s.cfg.Zone
	} else if t.zone, err = v.zones[t.zone].choose(); err != nil {
		return t, nil, err
	}
	// The ports of a service without instances are unknown, so a query for any port name gets an
	// empty answer rather than NXDOMAIN.
	if t.port != "" && len(v.ports[t.port]) == 0 && v.set.Len() > 0 {
		return t, nil, t.errMissing()
	}
	if t.port != "" {
		t.port, err = v.ports[t.port].choose()
	}
	return t, v, err
}

// fill adds the requested records, if any, to m. It returns catalog.ErrNoService if the name does
// not exist. Any other error means that the answer is unknown. After an error, fill may be called
// again. If ctx is already done, it answers from the data in memory.
func (s *Server) fill(ctx context.Context, m *reply) error {
	if opt := m.IsEdns0(); opt != nil {
		opt.Option = nil // the extended errors of the previous call
	}
	labels, qtype := m.labels, m.Question[0].Qtype
	if len(labels) == 0 {
		s.fillDomain(m, qtype)
		return nil
	}
	t, v, err := s.findView(ctx, labels)
	if errors.Is(err, catalog.ErrNoService) && len(labels) == 1 && s.isOwn(labels[0]) {
		s.fillOwn(m, qtype)
		return nil
	}
	if err != nil || v == nil {
		return err
	}
	if rule := v.set.Rule(); rule != discovery.Live {
		explain(m, dns.ExtendedErrorCodeStaleAnswer, rule.String())
	}
	name := m.Question[0].Name
	switch {
	case qtype == dns.TypeANY: // RFC 8482
		m.Answer = []dns.RR{&dns.HINFO{Hdr: s.header(name, dns.TypeHINFO), Cpu: "RFC8482"}}
	case t.host.IsValid():
		if qtype == addressType(t.host) {
			m.Answer = []dns.RR{s.address(name, t.host.AsSlice())}
		}
	case qtype == dns.TypeSRV, !t.srv && (qtype == dns.TypeA || qtype == dns.TypeAAAA):
		return s.fillInstances(ctx, m, v, rrsetKey{qtype, t.zone, t.port})
	}
	return nil
}

// fillInstances answers with the ready instances of a service. If there are none, the response is
// NODATA rather than SERVFAIL, which would make resolvers serve stale records.
func (s *Server) fillInstances(ctx context.Context, m *reply, v *view, key rrsetKey) error {
	set, err := s.rrsetFor(ctx, v, key)
	if err != nil || len(set.records) == 0 {
		return err
	}
	if set.rrtype == dns.TypeCNAME { // a name can have only one
		m.Answer = []dns.RR{&dns.CNAME{
			Hdr:    s.header(m.Question[0].Name, dns.TypeCNAME),
			Target: set.records[set.pick(len(set.records))].target,
		}}
		return nil
	}
	if set.countFitting(maxRRSetSize) < len(set.records) {
		explain(m, dns.ExtendedErrorCodeOther, "the response has a subset of the instances, because all of them would exceed 64 KiB")
	}
	m.set = set
	return nil
}

func (s *Server) header(name string, rrtype uint16) dns.RR_Header {
	return dns.RR_Header{Name: name, Rrtype: rrtype, Class: dns.ClassINET, Ttl: s.ttl}
}

func (s *Server) address(name string, ip net.IP) dns.RR {
	if len(ip) == net.IPv4len {
		return &dns.A{Hdr: s.header(name, dns.TypeA), A: ip}
	}
	return &dns.AAAA{Hdr: s.header(name, dns.TypeAAAA), AAAA: ip}
}

// explain adds an extended DNS error (RFC 8914) if the client supports EDNS.
func explain(m *reply, code uint16, why string) {
	if opt := m.IsEdns0(); opt != nil {
		opt.Option = append(opt.Option, &dns.EDNS0_EDE{InfoCode: code, ExtraText: why})
	}
}
