package discoverydns_test

import (
	"fmt"
	"maps"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/miekg/dns"

	"github.com/strata-coord/strata/coord/discovery/discoverydns"
)

// transport describes how a query reaches the server, and the size limit of the response.
type transport struct {
	network, from string
	edns          uint16 // 0 for a query without EDNS
	limit         int
}

var overTCP = transport{"tcp", "10.9.9.9", 0, 65535}

// exchange sends a query for a name in the default domain and checks the size of the response.
func (tr transport) exchange(
	t *testing.T, s *discoverydns.Server, name string, qtype uint16,
) (m *dns.Msg, size int) {
	t.Helper()
	q, c := question(name+".services.strata.", qtype), &client{network: tr.network, from: tr.from}
	if tr.edns > 0 {
		q.SetEdns0(tr.edns, false)
	}
	s.ServeDNS(c, q)
	m = new(dns.Msg)
	if err := m.Unpack(c.answer); err != nil || len(c.answer) > tr.limit {
		t.Fatalf("%s over %v: %d bytes, error %v", name, tr, len(c.answer), err)
	}
	return m, len(c.answer)
}

// recordSet returns the text of the records, excluding OPT, and rejects duplicates.
func recordSet(t *testing.T, records []dns.RR) map[string]bool {
	t.Helper()
	set := make(map[string]bool)
	for _, rr := range records {
		if text := rr.String(); set[text] {
			t.Fatalf("duplicate record %s", text)
		} else if rr.Header().Rrtype != dns.TypeOPT {
			set[text] = true
		}
	}
	return set
}

// registerDualStack registers n IPv4 and n IPv6 instances of "api".
func registerDualStack(x tree, n int) {
	x.put("api", "")
	for i := range n {
		x.put(fmt.Sprintf("api/10.0.%d.%d:80", i>>8, i&255), "",
			fmt.Sprintf("api/[fd00::%x]:80", i+1), "")
	}
}

// checkGlue verifies that each additional record has the address encoded in an SRV target.
func checkGlue(t *testing.T, m *dns.Msg) {
	t.Helper()
	targets := make(map[string]bool)
	for _, rr := range m.Answer {
		if srv, ok := rr.(*dns.SRV); ok {
			targets[srv.Target] = true
		}
	}
	for _, rr := range m.Extra {
		if rr.Header().Rrtype == dns.TypeOPT {
			continue
		}
		want := strings.NewReplacer(".", "-", ":", "-").Replace(dns.Field(rr, 1))
		if name := rr.Header().Name; !targets[name] || name != want+".api.services.strata." {
			t.Fatalf("additional record %v does not match an SRV target", rr)
		}
	}
}

func TestResponseIsCompleteOrTruncated(t *testing.T) {
	transports := []transport{
		overTCP,
		{"tcp", "10.9.9.9", 1232, 65535},
		{"udp", "127.0.0.1", 0, 512},
		{"udp", "127.0.0.1", 100, 512},
		{"udp", "127.0.0.1", 8192, 8192},
		{"udp", "::1", 65535, 65507},
		{"udp", "10.9.9.9", 65535, 1232}, // amplification protection
	}
	for _, n := range []int{3, 40, 400, 4500} {
		t.Run(fmt.Sprint(n), func(t *testing.T) {
			withServer(t, discoverydns.Config{}, func(t *testing.T, x tree, s *discoverydns.Server) {
				registerDualStack(x, n)
				for qtype, want := range map[uint16]int{
					dns.TypeA: n, dns.TypeAAAA: n, dns.TypeSRV: 2 * n,
				} {
					full, size := overTCP.exchange(t, s, "api", qtype)
					if full.Truncated || len(full.Answer) != want && size < 64_900 {
						t.Fatalf("type %d over TCP: %d of %d records in %d bytes, TC %v",
							qtype, len(full.Answer), want, size, full.Truncated)
					}
					if qtype == dns.TypeSRV && len(full.Extra) != want && size < 64_900 {
						t.Errorf("%d additional records, want %d", len(full.Extra), want)
					}
					for _, tr := range transports {
						m, size := tr.exchange(t, s, "api", qtype)
						if m.Truncated != (len(m.Answer) < len(full.Answer)) ||
							m.Truncated && size < tr.limit-64 {
							t.Errorf("type %d over %v: %d of %d records in %d bytes, TC %v",
								qtype, tr, len(m.Answer), len(full.Answer), size, m.Truncated)
						}
						checkGlue(t, m)
						again, _ := tr.exchange(t, s, "api", qtype)
						if !maps.Equal(recordSet(t, m.Answer), recordSet(t, again.Answer)) ||
							!maps.Equal(recordSet(t, m.Extra), recordSet(t, again.Extra)) {
							t.Errorf("type %d over %v: records changed between queries", qtype, tr)
						}
					}
				}
			})
		})
	}
}

func TestLargeServiceReturnsStableSubsetOfRecords(t *testing.T) {
	withServer(t, discoverydns.Config{}, func(t *testing.T, x tree, s *discoverydns.Server) {
		otherTree, services := openCatalog(t)
		other, err := discoverydns.New(discoverydns.Config{Services: services})
		if err != nil {
			t.Fatal(err)
		}
		defer other.Close()
		registerDualStack(x, 4500)
		registerDualStack(otherTree, 4500)
		compare := func(maxChanges int) {
			t.Helper()
			for _, tr := range []transport{overTCP, {"udp", "127.0.0.1", 8192, 8192}} {
				for _, qtype := range []uint16{dns.TypeA, dns.TypeAAAA, dns.TypeSRV} {
					a, _ := tr.exchange(t, s, "api", qtype)
					b, _ := tr.exchange(t, other, "api", qtype)
					missing := recordSet(t, a.Answer)
					for _, rr := range b.Answer {
						delete(missing, rr.String())
					}
					if len(a.Answer) == 0 || len(missing) > maxChanges {
						t.Errorf("type %d over %v: %d of %d records differ, want at most %d",
							qtype, tr, len(missing), len(a.Answer), maxChanges)
					}
				}
			}
		}
		compare(0)
		for i := range 5 {
			otherTree.remove(fmt.Sprintf("api/10.0.0.%d:80", i))
			otherTree.put(fmt.Sprintf("api/[fd00::1:%d]:80", i), "")
		}
		<-time.After(time.Second)
		compare(10)

		m, _ := transport{"tcp", "", 1232, 65535}.exchange(t, s, "api", dns.TypeSRV)
		if opt := m.IsEdns0().String(); !strings.Contains(opt, "subset") {
			t.Errorf("the subset is not reported: %s", opt)
		}
	})
}

// One TCP connection must also serve many queries, because HAProxy pipelines a query for every SRV
// target that lacks an additional record.
func TestLargeSRVResponsesAreCompleteOverUDPAndTCP(t *testing.T) {
	t.Parallel()
	x, services := openCatalog(t)
	registerDualStack(x, 20)
	addr := listen(t, services).Addr().String()
	for network, queries := range map[string]int{"udp": 1, "tcp": 200} {
		c, err := net.Dial(network, addr)
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		conn, client := &dns.Conn{Conn: c}, &dns.Client{Timeout: time.Minute}
		for i := range queries {
			q := question("_api._tcp.services.strata.", dns.TypeSRV).SetEdns0(8192, false)
			m, _, err := client.ExchangeWithConn(q, conn)
			if err != nil || m.Truncated || len(m.Answer) != 40 || len(m.Extra) != 41 {
				t.Fatalf("query %d over %s: %v\n%v", i, network, err, m)
			}
		}
	}
}
