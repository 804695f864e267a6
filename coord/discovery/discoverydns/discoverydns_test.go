package discoverydns_test

import (
	"fmt"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/miekg/dns"

	"github.com/strata-coord/strata/coord/discovery/catalog"
	"github.com/strata-coord/strata/coord/discovery/discoverydns"
)

func TestEachKindOfNameResolvesToExpectedRecords(t *testing.T) {
	withServer(t, discoverydns.Config{}, func(t *testing.T, x tree, s *discoverydns.Server) {
		x.put("api", "",
			"api/1", `{"addr":"10.0.0.1:80","ports":{"Admin":81}}`,
			"api/2", `{"addr":"10.0.0.2:80"}`,
			"api/3", `{"addr":"[2001:db8::]:80","meta":{"weight":"3"}}`,
			"near", "", // the zones have equal weight, so no traffic spills over
			"near/1", `{"addr":"10.0.1.1:80","meta":{"zone":"a","weight":"0.5"}}`,
			"near/2", `{"addr":"[2001:db8::1]:80","meta":{"zone":"a","weight":"0.5"}}`,
			"near/3", `{"addr":"10.0.1.3:80","meta":{"zone":"B"}}`,
			"empty", "",
			"Web.example", "", "Web.example/10.0.0.9:443", "http",
			"two words", "", "two words/10.0.0.8:1", "",
			"hosts", "", "hosts/db.example.com:5432", "", "hosts/odd one:1", "", "hosts/portless",
			"",
			"mixed", "", "mixed/10.0.0.7:1", "", "mixed/other.example.com:2", "",
		)
		const noData, noName, refused = "", "NXDOMAIN", "REFUSED"
		for _, c := range []struct {
			name  string
			qtype uint16
			want  string
		}{
			{"api.services.strata.", dns.TypeA, "A 10.0.0.1; A 10.0.0.2"},
			{"aPi.SERVICES.Strata.", dns.TypeAAAA, "AAAA 2001:db8::"},
			{"api.services.strata.", dns.TypeTXT, noData},
			{"api.services.strata.", dns.TypeANY, `HINFO "RFC8482" ""`},
			{"empty.services.strata.", dns.TypeA, noData},
			{"none.services.strata.", dns.TypeA, noName},
			{"a.none.services.strata.", dns.TypeA, noName},
			{"_api._tcp.services.strata.", dns.TypeSRV,
				"A 10.0.0.1; A 10.0.0.2; AAAA 2001:db8::; SRV 0 21760 80 10-0-0-1.api.services.strata.; SRV 0 21760 80 10-0-0-2.api.services.strata.; SRV 0 65280 80 2001-db8--0.api.services.strata."},
			{"_api._tcp.services.strata.", dns.TypeA, noData},
			{"_admin._tcp.api.services.strata.", dns.TypeSRV,
				"A 10.0.0.1; SRV 0 65280 81 10-0-0-1.api.services.strata."},
			{"_none._tcp.api.services.strata.", dns.TypeSRV, noName},
			{"_none._tcp.services.strata.", dns.TypeSRV, noName},
			{"api._tcp.services.strata.", dns.TypeSRV, noName},
			{"_api._sctp.services.strata.", dns.TypeSRV, noName},
			{"_admin._udp.api.services.strata.", dns.TypeSRV,
				"A 10.0.0.1; SRV 0 65280 81 10-0-0-1.api.services.strata."},
			{"_udp.services.strata.", dns.TypeA, noData},
			{"_udp.api.services.strata.", dns.TypeA, noData},
			{"_hosts._udp.services.strata.", dns.TypeSRV, "SRV 0 65280 5432 db.example.com."},
			{"hosts.services.strata.", dns.TypeSRV, "SRV 0 65280 5432 db.example.com."},
			{"near.b.zone.services.strata.", dns.TypeSRV,
				"A 10.0.1.3; SRV 0 65280 80 10-0-1-3.near.services.strata."},
			{"10-0-0-1.api.services.strata.", dns.TypeSRV, noData},
			{"empty.services.strata.", dns.TypeSRV, noData},
			{"_empty._tcp.b.zone.services.strata.", dns.TypeSRV, noData},
			{"_admin._tcp.empty.services.strata.", dns.TypeSRV, noData},

			// Resolvers query intermediate names, and take NXDOMAIN to mean that no name exists
			// below (RFC 8020).
			{"_tcp.services.strata.", dns.TypeA, noData},
			{"_tcp.api.services.strata.", dns.TypeA, noData},
			{"_tcp.none.services.strata.", dns.TypeA, noName},
			{"example.services.strata.", dns.TypeA, noData},
			{"example._tcp.services.strata.", dns.TypeA, noData},
			{"zone.services.strata.", dns.TypeA, noData},
			{"a.zone.services.strata.", dns.TypeA, noData},

			{"10-0-0-1.api.services.strata.", dns.TypeA, "A 10.0.0.1"},
			{"10-0-0-1.api.services.strata.", dns.TypeAAAA, noData},
			{"2001-db8--0.api.services.strata.", dns.TypeAAAA, "AAAA 2001:db8::"},
			{"10-0-0-3.api.services.strata.", dns.TypeA, noName}, // no instance has this address
			{"10-0-0-1.none.services.strata.", dns.TypeA, noName},

			{"near.a.zone.services.strata.", dns.TypeA, "A 10.0.1.1"},
			{"near.b.zone.services.strata.", dns.TypeA, "A 10.0.1.3"},
			{"near.b.zone.services.strata.", dns.TypeAAAA, "AAAA 2001:db8::1"}, // zone b has no IPv6 instance
			{"api.c.zone.services.strata.", dns.TypeA, "A 10.0.0.1; A 10.0.0.2"},
			{"none.b.zone.services.strata.", dns.TypeA, noName},
			{"_near._tcp.b.zone.services.strata.", dns.TypeSRV,
				"A 10.0.1.3; SRV 0 65280 80 10-0-1-3.near.services.strata."},

			{"web.example.services.strata.", dns.TypeA, "A 10.0.0.9"},
			{`web\.example.services.strata.`, dns.TypeA, "A 10.0.0.9"},
			{"_web.example._tcp.services.strata.", dns.TypeSRV,
				"A 10.0.0.9; SRV 0 65280 443 10-0-0-9.web.example.services.strata."},
			{`two\ words.services.strata.`, dns.TypeA, "A 10.0.0.8"},
			{`_two\032words._tcp.services.strata.`, dns.TypeSRV,
				`A 10.0.0.8; SRV 0 65280 1 10-0-0-8.two\ words.services.strata.`},

			{"hosts.services.strata.", dns.TypeA, "CNAME db.example.com."},
			{"hosts.services.strata.", dns.TypeTXT, noData},
			{"_hosts._tcp.services.strata.", dns.TypeSRV, "SRV 0 65280 5432 db.example.com."},
			{"mixed.services.strata.", dns.TypeA, "A 10.0.0.7"},
			{"mixed.services.strata.", dns.TypeAAAA, noData},

			{"services.strata.", dns.TypeA, noData},
			{"services.strata.", dns.TypeNS, "A 10.0.0.53; NS ns.services.strata."},
			{"ns.services.strata.", dns.TypeA, "A 10.0.0.53"},
			{"ns.services.strata.", dns.TypeAAAA, noData},
			{"strata.", dns.TypeSOA, refused},
			{"example.com.", dns.TypeA, refused},
			{".", dns.TypeNS, refused},
			{"apiservices.strata.", dns.TypeA, refused},
			{`api\.services.strata.`, dns.TypeA, refused},
			{"services.strata.", dns.TypeAXFR, refused},
		} {
			m := query(t, s, question(c.name, c.qtype))
			if got := formatResponse(m); got != c.want {
				t.Errorf("%s %s = %q, want %q", c.name, dns.TypeToString[c.qtype], got, c.want)
			}
			if problem := checkAuthority(m); problem != "" {
				t.Errorf("%s %s %s", c.name, dns.TypeToString[c.qtype], problem)
			}
		}
	})
}

// checkAuthority describes an error in the AA flag or the authority section of m, or returns "".
func checkAuthority(m *dns.Msg) string {
	if m.Rcode == dns.RcodeRefused {
		if m.Authoritative || len(m.Ns) > 0 {
			return "is refused but authoritative"
		}
		return ""
	}
	soa := len(m.Ns) == 1 && m.Ns[0].Header().Rrtype == dns.TypeSOA &&
		m.Ns[0].Header().Name == "services.strata."
	if !m.Authoritative || soa != (len(m.Answer) == 0) {
		return fmt.Sprintf("is not authoritative, or lacks an SOA record for an empty answer:\n%v", m)
	}
	return ""
}

func TestServerUsesConfiguredDomainAndTTL(t *testing.T) {
	cfg := discoverydns.Config{Domain: "Svc.Example.com", TTL: 7 * time.Second}
	withServer(t, cfg, func(t *testing.T, x tree, s *discoverydns.Server) {
		m := query(t, s, question("svc.example.com.", dns.TypeSOA))
		soa, ok := m.Answer[0].(*dns.SOA)
		if !ok || soa.Minttl != 7 || soa.Hdr.Ttl != 7 {
			t.Errorf("SOA response = %v, want a TTL and minimum TTL of 7", m)
		}
		x.put("a", "", "a/10.0.0.1:1", "")
		if got := formatResponse(query(t, s,
			question("a.svc.example.com.", dns.TypeA))); got != "A 10.0.0.1" {
			t.Errorf("A in the custom domain = %q, want 10.0.0.1", got)
		}
	})
	for _, bad := range []string{".", "a b", "a..b", strings.Repeat("a", 64)} {
		if _, err := discoverydns.New(discoverydns.Config{Domain: bad}); err == nil {
			t.Errorf("New(Domain: %q) = nil, want an error", bad)
		}
	}
}

func TestConfiguredNameServersAppearInNSAndSOA(t *testing.T) {
	cfg := discoverydns.Config{NameServers: []string{"ns1.Example.com", "ns2.example.com."}}
	withServer(t, cfg, func(t *testing.T, x tree, s *discoverydns.Server) {
		const want = "NS ns1.example.com.; NS ns2.example.com."
		if got := formatResponse(query(t, s, question("services.strata.", dns.TypeNS))); got != want {
			t.Errorf("NS = %q, want %q", got, want)
		}
		if got := formatResponse(query(t, s,
			question("ns.services.strata.", dns.TypeA))); got != "NXDOMAIN" {
			t.Errorf("A of the default name server = %q, want NXDOMAIN", got)
		}
		x.put("api", "")
		m := query(t, s, question("api.services.strata.", dns.TypeA))
		if soa, ok := m.Ns[0].(*dns.SOA); !ok || soa.Ns != "ns1.example.com." {
			t.Errorf("response = %v, want an SOA record for ns1.example.com.", m)
		}
	})
	if _, err := discoverydns.New(discoverydns.Config{NameServers: []string{"a b"}}); err == nil {
		t.Error("New() with a space in a name server = nil, want an error")
	}
}

func TestServiceNamedNSTakesPrecedenceOverNameServer(t *testing.T) {
	withServer(t, discoverydns.Config{}, func(t *testing.T, x tree, s *discoverydns.Server) {
		x.put("ns", "", "ns/10.0.0.9:53", "")
		if got := formatResponse(query(t, s,
			question("ns.services.strata.", dns.TypeA))); got != "A 10.0.0.9" {
			t.Errorf("A = %q, want the instance's address", got)
		}
		m := query(t, s, question("services.strata.", dns.TypeNS))
		if got := formatResponse(m); got != "NS ns.services.strata." {
			t.Errorf("NS = %q, want the name server without an address", got)
		}
	})
}

func TestRateLimitTruncatesUDPResponsesPerClient(t *testing.T) {
	withServer(t, discoverydns.Config{Rate: 10}, func(t *testing.T, x tree, s *discoverydns.Server) {
		x.put("api", "", "api/10.0.0.1:1", "")
		answers := func(from string) (complete int) {
			for range 20 {
				c, m := &client{from: from}, new(dns.Msg)
				s.ServeDNS(c, question("api.services.strata.", dns.TypeA))
				if err := m.Unpack(c.answer); err != nil || m.Truncated != (len(m.Answer) == 0) {
					t.Errorf("Unpack() = %v, want a response that is either complete or empty and truncated: %v",
						err, m)
				}
				complete += len(m.Answer)
			}
			return complete
		}
		for _, x := range []struct {
			from string
			want int
		}{
			{"10.0.0.5", 10}, {"10.0.0.5", 0}, {"2001:db8::1", 10}, {"2001:db8::2", 0},
			{"127.0.0.1", 20}, {"::1", 20},
		} {
			if got := answers(x.from); got != x.want {
				t.Errorf("complete responses to %s = %d, want %d", x.from, got, x.want)
			}
		}
		<-time.After(time.Second)
		if got := answers("10.0.0.5"); got != 10 || s.Limited() != 70 {
			t.Errorf("a second later: complete responses = %d, Limited() = %d, want 10, 70",
				got, s.Limited())
		}
		c := &client{from: "10.0.0.5", network: "tcp"}
		if s.ServeDNS(c, question("api.services.strata.", dns.TypeA)); len(c.answer) < 40 {
			t.Errorf("TCP response = %d bytes, want a complete one", len(c.answer))
		}
	})
}

func TestResponseCodesAreReturnedAndCounted(t *testing.T) {
	ready := fmt.Errorf("starting")
	cfg := discoverydns.Config{Ready: func() error { return ready }}
	withServer(t, cfg, func(t *testing.T, x tree, s *discoverydns.Server) {
		x.put("api", "", "api/10.0.0.1:1", "")
		q := question("api.services.strata.", dns.TypeA)
		if m := query(t, s, q); m.Rcode != dns.RcodeServerFailure || m.Authoritative {
			t.Errorf("response before readiness = %v, want a non-authoritative SERVFAIL", m)
		}
		ready = nil
		q.SetEdns0(4096, true)
		if m := query(t, s, q); formatResponse(m) != "A 10.0.0.1" || m.IsEdns0().UDPSize() != 1232 {
			t.Errorf("EDNS response = %v, want the address and a UDP size of 1232", m)
		}
		q.IsEdns0().SetVersion(1)
		if m := query(t, s, q); m.Rcode != dns.RcodeBadVers {
			t.Errorf("response to EDNS version 1 = %v, want BADVERS", m)
		}
		q = question("api.services.strata.", dns.TypeA)
		q.Question[0].Qclass = dns.ClassCHAOS
		if m := query(t, s, q); m.Rcode != dns.RcodeRefused {
			t.Errorf("response to class CHAOS = %v, want REFUSED", m)
		}
		got := s.Answers()
		if got["NOERROR"] != 1 || got["BADVERS"] != 1 || got["REFUSED"] != 1 ||
			got["SERVFAIL"] != 1 || got["NXDOMAIN"] != 0 {
			t.Errorf("Answers() = %v, want one each of NOERROR, BADVERS, REFUSED and SERVFAIL",
				got)
		}
	})
}

// listen starts a server on loopback.
func listen(t testing.TB, services *catalog.Catalog) *discoverydns.Server {
	t.Helper()
	s, err := discoverydns.Listen("127.0.0.1:0", discoverydns.Config{Services: services,
		Failed: func(err error) { t.Error(err) }})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { s.Close() })
	return s
}

// TestTCPConnectionsPerClientAreLimited also checks that closing a connection frees its slot.
func TestTCPConnectionsPerClientAreLimited(t *testing.T) {
	t.Parallel()
	tcp, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	l := discoverydns.NewLimited(tcp)
	accepted, done := make(chan net.Conn), make(chan struct{})
	go func() {
		defer close(done)
		for {
			c, err := l.Accept()
			if err != nil {
				return
			}
			accepted <- c
		}
	}()
	defer func() {
		l.Close()
		<-done
	}()
	dial := func() net.Conn {
		c, err := net.Dial("tcp", tcp.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		return c
	}
	var served []net.Conn
	for range 64 {
		c := dial()
		defer c.Close()
		served = append(served, <-accepted)
	}
	refused := dial()
	defer refused.Close()
	if _, err := refused.Read(make([]byte, 1)); err == nil {
		t.Error("Read() on connection 65 succeeded, want it closed")
	}
	served[0].Close()
	last := dial()
	defer last.Close()
	served[0] = <-accepted
	for _, c := range served {
		c.Close()
	}
}

func FuzzQuestions(f *testing.F) {
	x, services := openCatalog(f)
	x.put("api", "", "api/1", `{"addr":"10.0.0.1:1","ports":{"admin":2}}`, "a.b", "",
		"a.b/host:1", "")
	s, err := discoverydns.New(discoverydns.Config{Services: services})
	if err != nil {
		f.Fatal(err)
	}
	f.Cleanup(func() { s.Close() })
	s.SetResolver(new(fakeResolver).lookup)
	for _, name := range []string{"api", "_api._tcp", "_admin._tcp.api", "_tcp.a.b", "api.b.zone",
		"zone", "10-0-0-1.api", `\..\\.-`, "--.a"} {
		b, err := question(name+".services.strata.", dns.TypeSRV).Pack()
		if err != nil {
			f.Fatal(err)
		}
		f.Add(b)
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		q := new(dns.Msg)
		if q.Unpack(b) != nil || len(q.Question) != 1 {
			return
		}
		c, m := new(client), new(dns.Msg)
		s.ServeDNS(c, q)
		if err := m.Unpack(c.answer); err != nil || len(c.answer) > 1232 {
			t.Errorf("response to %v: Unpack() = %v, %d bytes, want a valid one of at most 1232",
				q, err, len(c.answer))
		}
	})
}
