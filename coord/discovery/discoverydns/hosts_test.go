package discoverydns_test

import (
	"context"
	"fmt"
	"net"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/miekg/dns"

	"github.com/strata-coord/strata/coord/discovery/discoverydns"
)

// unresponsive, as the addresses of a host, makes its lookups time out.
const unresponsive = "unresponsive"

// nameServerTimeout is how long the system's resolver waits for a silent name server.
const nameServerTimeout = 5 * time.Second

// fakeResolver maps host names to space-separated addresses. The zero value knows no hosts.
type fakeResolver struct {
	hosts sync.Map
}

func (r *fakeResolver) lookup(ctx context.Context, host string) ([]string, error) {
	text, ok := r.hosts.Load(host)
	if !ok {
		return nil, &net.DNSError{Err: "no such host", Name: host, IsNotFound: true}
	}
	if text == unresponsive {
		ctx, cancel := context.WithTimeout(ctx, nameServerTimeout)
		defer cancel()
		<-ctx.Done()
		return nil, ctx.Err()
	}
	return strings.Fields(text.(string)), nil
}

func useResolver(s *discoverydns.Server, pairs ...string) *fakeResolver {
	r := new(fakeResolver)
	for i := 0; i < len(pairs); i += 2 {
		r.hosts.Store(pairs[i], pairs[i+1])
	}
	s.SetResolver(r.lookup)
	return r
}

func TestHostNameWithoutPortHasARecordButNoSRV(t *testing.T) {
	withServer(t, discoverydns.Config{}, func(t *testing.T, x tree, s *discoverydns.Server) {
		useResolver(s, "one.example", "10.0.1.1")
		x.put("db", "", "db/one.example", `{"addr":"one.example"}`,
			"jobs", "", "jobs/one.example", `{"addr":"","id":"one.example"}`)
		expect(t, s, "db", dns.TypeA, "A 10.0.1.1")
		expect(t, s, "db", dns.TypeSRV, "")
		expect(t, s, "jobs", dns.TypeA, "") // an ID is not a host name
	})
}

func TestHostNamesAreResolved(t *testing.T) {
	withServer(t, discoverydns.Config{}, func(t *testing.T, x tree, s *discoverydns.Server) {
		useResolver(s, "one.example", "::ffff:10.0.1.1 fd00::1", "two", "10.0.1.2 10.0.0.1 0.0.0.0")
		x.put("mixed", "", "mixed/10.0.0.1:1", "", "mixed/One.Example:1", "",
			"mixed/one.example:2", "", "mixed/two:1", "", "mixed/missing.example:1", "",
			"named", "", "named/one.example:1", "",
			"v4", "", "v4/two:1", "", "v4/missing.example:1", "")
		expect(t, s, "mixed", dns.TypeA, "A 10.0.0.1; A 10.0.1.1; A 10.0.1.2")
		expect(t, s, "mixed", dns.TypeAAAA, "AAAA fd00::1")
		expect(t, s, "named", dns.TypeA, "A 10.0.1.1")
		expect(t, s, "named", dns.TypeSRV, "A 10.0.1.1; AAAA fd00::1; SRV 0 65280 1 one.example.")
		expect(t, s, "v4", dns.TypeAAAA, "")
		m, _ := overTCP.exchange(t, s, "mixed", dns.TypeSRV)
		if len(m.Answer) != 5 || len(recordSet(t, m.Extra)) != 5 {
			t.Errorf("want 5 SRV records and 5 addresses:\n%v", m)
		}
	})
}

func TestHundredsOfHostNamesAreResolvedInOneResponse(t *testing.T) {
	withServer(t, discoverydns.Config{}, func(t *testing.T, x tree, s *discoverydns.Server) {
		r := useResolver(s)
		x.put("api", "")
		for i := range 400 {
			r.hosts.Store(fmt.Sprintf("h%d.example", i), fmt.Sprintf("10.0.%d.%d", i>>8, i&255))
			x.put(fmt.Sprintf("api/h%d.example:80", i), "")
		}
		if m, _ := overTCP.exchange(t, s, "api", dns.TypeA); len(m.Answer) != 400 {
			t.Errorf("got %d addresses, want 400", len(m.Answer))
		}
	})
}

func TestHostNamesInOwnDomainResolveWithoutLooping(t *testing.T) {
	withServer(t, discoverydns.Config{}, func(t *testing.T, x tree, s *discoverydns.Server) {
		useResolver(s, "one.example", "10.0.1.1")
		x.put("a", "", "a/1", `{"addr":"10.0.0.1:1"}`, "a/b.services.strata:1", "",
			"b", "", "b/one.example:1", "", "b/A.services.strata.:1", "",
			"single", "", "single/10-0-0-1.a.services.strata:1", "",
			"loop", "", "loop/loop.services.strata:1", "", "loop/none.services.strata:1", "",
			"loop/services.strata:1", "")
		expect(t, s, "a", dns.TypeA, "A 10.0.0.1; A 10.0.1.1")
		expect(t, s, "b", dns.TypeA, "A 10.0.0.1; A 10.0.1.1")
		expect(t, s, "single", dns.TypeA, "A 10.0.0.1")
		expect(t, s, "loop", dns.TypeA, "")

		x.set("a/1", `{"addr":"10.0.0.1:1","state":"draining"}`)
		<-time.After(time.Second)
		expect(t, s, "b", dns.TypeA, "A 10.0.1.1")
		expect(t, s, "a", dns.TypeA, "A 10.0.1.1")
	})
}

func TestHostNamesAreResolvedWhileFirstNameServerIsDown(t *testing.T) {
	withServer(t, discoverydns.Config{}, func(t *testing.T, x tree, s *discoverydns.Server) {
		s.SetResolver(func(ctx context.Context, _ string) ([]string, error) {
			select {
			case <-time.After(nameServerTimeout + time.Millisecond):
				return []string{"10.0.1.1"}, nil
			case <-ctx.Done():
				return nil, ctx.Err()
			}
		})
		x.put("api", "", "api/one.example:1", "", "api/10.0.0.1:1", "")
		expect(t, s, "api", dns.TypeA, "A 10.0.0.1")
		<-time.After(nameServerTimeout)
		expect(t, s, "api", dns.TypeA, "A 10.0.0.1; A 10.0.1.1")
	})
}

func TestResolvedHostNamesAreRefreshedInBackground(t *testing.T) {
	withServer(t, discoverydns.Config{}, func(t *testing.T, x tree, s *discoverydns.Server) {
		r := useResolver(s, "one.example", "10.0.1.1", "slow.example", unresponsive)
		x.put("api", "", "api/one.example:1", "", "api/slow.example:1", "", "api/10.0.0.1:1", "")
		start := time.Now()
		expect(t, s, "api", dns.TypeA, "A 10.0.0.1; A 10.0.1.1")
		if waited := time.Since(start); waited != time.Second {
			t.Errorf("the first query took %v, want 1s", waited)
		}
		poll := func(want string) {
			t.Helper()
			for range 12 {
				<-time.After(time.Second)
				start := time.Now()
				query(t, s, question("api.services.strata.", dns.TypeA))
				if waited := time.Since(start); waited > 0 {
					t.Errorf("a query waited %v for a refresh", waited)
				}
				synctest.Wait()
			}
			expect(t, s, "api", dns.TypeA, want)
		}
		r.hosts.Store("one.example", "10.0.1.2")
		poll("A 10.0.0.1; A 10.0.1.2")
		r.hosts.Store("one.example", unresponsive)
		poll("A 10.0.0.1; A 10.0.1.2")
		r.hosts.Delete("one.example")
		poll("A 10.0.0.1")

		// After an idle period, the first query waits for a current result.
		r.hosts.Store("one.example", "10.0.1.3")
		<-time.After(time.Minute)
		expect(t, s, "api", dns.TypeA, "A 10.0.0.1; A 10.0.1.3")
	})
}
