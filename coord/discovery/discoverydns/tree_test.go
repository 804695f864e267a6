package discoverydns_test

import (
	"context"
	"net"
	"slices"
	"strings"
	"testing"

	"github.com/miekg/dns"

	"github.com/strata-coord/strata/coord/discovery/catalog"
	"github.com/strata-coord/strata/coord/discovery/discoverydns"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/tiertest/memtier"
)

// tree is a discovery.Reader.
type tree struct {
	tier *memtier.Tier
	t    testing.TB
}

func (x tree) Tier() tiers.Tier { return x.tier }

func (x tree) do(op tiers.Op) {
	x.t.Helper()
	_, err := tiers.Do(context.Background(), x.tier, tiers.Txn{Ops: []tiers.Op{op}})
	if err != nil {
		x.t.Fatal(op.Path, err)
	}
}

// put creates znodes below /services. Its arguments alternate between a path and its data.
func (x tree) put(pairs ...string) {
	x.t.Helper()
	for k := 0; k < len(pairs); k += 2 {
		x.do(tiers.Op{Kind: tiers.OpCreate, Path: "/services/" + pairs[k],
			Data: []byte(pairs[k+1]), ACL: tiers.OpenACL})
	}
}

func (x tree) set(path, data string) {
	x.t.Helper()
	x.do(tiers.Op{Kind: tiers.OpSetData, Path: "/services/" + path, Data: []byte(data),
		Version: tiers.AnyVersion})
}

func (x tree) remove(path string) {
	x.t.Helper()
	x.do(tiers.Op{Kind: tiers.OpDelete, Path: "/services/" + path, Version: tiers.AnyVersion})
}

func openCatalog(t testing.TB) (tree, *catalog.Catalog) {
	x := tree{memtier.New(memtier.Options{Mounts: []string{"/services"}}), t}
	t.Cleanup(x.tier.Close)
	services, err := catalog.Open(catalog.Config{Node: x})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(services.Close)
	return x, services
}

// withServer runs f on fake time, with a server that has no listener.
func withServer(
	t *testing.T, cfg discoverydns.Config, f func(*testing.T, tree, *discoverydns.Server),
) {
	t.Parallel()
	faketime.Test(t, func(t *testing.T) {
		x, services := openCatalog(t)
		cfg.Services = services
		s, err := discoverydns.New(cfg)
		if err != nil {
			t.Fatal(err)
		}
		defer s.Close()
		s.SetResolver(new(fakeResolver).lookup)
		f(t, x, s)
	})
}

// client is a dns.ResponseWriter that records one response.
type client struct {
	dns.ResponseWriter
	network string
	from    string // the client's IP address; may be empty
	answer  []byte
}

func (c *client) LocalAddr() net.Addr {
	if c.network == "tcp" {
		return &net.TCPAddr{IP: net.IPv4(10, 0, 0, 53)}
	}
	return &net.UDPAddr{IP: net.IPv4(10, 0, 0, 53)}
}
func (c *client) RemoteAddr() net.Addr { return &net.UDPAddr{IP: net.ParseIP(c.from)} }
func (c *client) WriteMsg(m *dns.Msg) (err error) {
	c.answer, err = m.Pack()
	return err
}
func (c *client) Write(b []byte) (int, error) {
	c.answer = slices.Clone(b)
	return len(b), nil
}

func question(name string, qtype uint16) *dns.Msg { return new(dns.Msg).SetQuestion(name, qtype) }

// query sends q to the server, and checks that the response matches it.
func query(t testing.TB, s *discoverydns.Server, q *dns.Msg) *dns.Msg {
	t.Helper()
	return queryOver(t, "udp", s, q)
}

func queryOver(t testing.TB, network string, s *discoverydns.Server, q *dns.Msg) *dns.Msg {
	t.Helper()
	c, m := &client{network: network}, new(dns.Msg)
	s.ServeDNS(c, q)
	if err := m.Unpack(c.answer); err != nil {
		t.Fatalf("unpack the response to %v: %v", q.Question, err)
	}
	if _, err := q.Pack(); err != nil || m.Id != q.Id || m.RecursionAvailable ||
		len(m.Question) != 1 || normalizedName(m) != normalizedName(q) {
		t.Fatalf("the response does not match the query %v:\n%v", q.Question, m)
	}
	return m
}

// normalizedName returns the queried name with a uniform escape for spaces.
func normalizedName(m *dns.Msg) string { return strings.ReplaceAll(m.Question[0].Name, `\032`, `\ `) }

// formatResponse returns m on one line: the error code, if any, and the sorted records without
// their names.
func formatResponse(m *dns.Msg) string {
	var all []string
	for _, section := range [][]dns.RR{m.Answer, m.Extra} {
		for _, rr := range section {
			if rr.Header().Rrtype != dns.TypeOPT {
				text := strings.TrimPrefix(rr.String(), rr.Header().Name)
				all = append(all, strings.Join(strings.Fields(text)[2:], " "))
			}
		}
	}
	slices.Sort(all)
	if m.Rcode != dns.RcodeSuccess {
		all = append([]string{dns.RcodeToString[m.Rcode]}, all...)
	}
	return strings.Join(all, "; ")
}
