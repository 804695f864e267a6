package discoverydns_test

import (
	"context"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/miekg/dns"

	"github.com/strata-coord/strata/coord/discovery/catalog"
	"github.com/strata-coord/strata/coord/discovery/discoverydns"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/tiers"
)

// partialCache reads as an offline agent does, which cannot list the services. It lacks the
// service "app", and is slow to read those that start with "slow".
type partialCache struct {
	tiers.Tier

	onDemand bool // it cannot tell that a service does not exist
	online   atomic.Bool
}

func (c *partialCache) Read(ctx context.Context, q tiers.Query) (tiers.View, error) {
	name, isService := strings.CutPrefix(q.Path, "/services/")
	if strings.HasPrefix(name, "slow") {
		select {
		case <-time.After(100 * time.Millisecond):
		case <-ctx.Done():
			return tiers.View{}, ctx.Err()
		}
	}
	v, err := c.Tier.Read(ctx, q)
	unknown := q.Path == "/services" || name == "app" || isService && c.onDemand && err != nil
	if unknown && !c.online.Load() {
		return tiers.View{}, tiers.ErrUnavailable
	}
	return v, err
}

type provider struct{ tier tiers.Tier }

func (p provider) Tier() tiers.Tier { return p.tier }

func TestCachedServicesResolveWithoutListOfServices(t *testing.T) {
	queries := []struct {
		name  string
		qtype uint16
		want  string // a part of the response; if empty, the whole response
	}{
		{"db", dns.TypeA, "A 10.0.0.1"},
		{"DB", dns.TypeA, "A 10.0.0.1"},
		{"db", dns.TypeAAAA, ""},
		{"db", dns.TypeANY, "RFC8482"},
		{"db", dns.TypeSRV, "5432 10-0-0-1.db.services.strata."},
		{"_db._tcp", dns.TypeSRV, "5432 10-0-0-1.db.services.strata."},
		{"_db._udp.b.zone", dns.TypeSRV, "5432 10-0-0-1.db.services.strata."},
		{"_admin._tcp.db", dns.TypeSRV, "81 10-0-0-1.db.services.strata."},
		{"_tcp", dns.TypeA, ""},
		{"_tcp.db", dns.TypeA, ""},
		{"10-0-0-1.db", dns.TypeA, "A 10.0.0.1"},
		{"db.b.zone", dns.TypeA, "A 10.0.0.1"},
		{"com.example.api", dns.TypeAAAA, "AAAA 2001:db8::1"},
		{"_com.example.api._tcp", dns.TypeSRV, "80 2001-db8--1.com.example.api.services.strata."},
		{"2001-db8--1.com.example.api", dns.TypeAAAA, "AAAA 2001:db8::1"},
		{"alias", dns.TypeA, "A 10.0.0.1"},
		{"empty", dns.TypeA, ""},
		// A whole name takes precedence, even if the other service is already in memory.
		{"slow", dns.TypeA, "A 10.0.0.4"},
		{"slow.b.zone", dns.TypeA, "A 10.0.0.5"},

		{"app", dns.TypeA, "SERVFAIL"},
		{"_app._tcp", dns.TypeSRV, "SERVFAIL"},
		{"upper", dns.TypeA, "SERVFAIL"},
		{"private", dns.TypeA, "SERVFAIL"},
		{"none", dns.TypeA, "SERVFAIL"},
		{"none.b.zone", dns.TypeA, "SERVFAIL"},
		{"_tcp.none", dns.TypeA, "SERVFAIL"},
		{"zone", dns.TypeA, "SERVFAIL"},
		{"example.api", dns.TypeA, "SERVFAIL"},
		{"10-0-0-9.db", dns.TypeA, "SERVFAIL"},
		{"_none._tcp.db", dns.TypeSRV, "SERVFAIL"},
		{"_._tcp", dns.TypeSRV, "SERVFAIL"},
		{"team/api", dns.TypeA, "SERVFAIL"},
		{`\000`, dns.TypeA, "SERVFAIL"},
	}
	for name, onDemand := range map[string]bool{"mirrored": false, "cached on demand": true} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			faketime.Test(t, func(t *testing.T) {
				x, _ := openCatalog(t)
				x.put("db", "", "db/i", `{"addr": "10.0.0.1:5432", "ports": {"admin": 81}}`,
					"com.example.api", "", "com.example.api/[2001:db8::1]:80", "",
					"alias", "", "alias/db.services.strata:1", "", "empty", "", "app", "",
					"Upper", "", "Upper/10.0.0.2:1", "", "team", "", "team/api", "", "team/api/10.0.0.3:1", "",
					"slow", "", "slow/10.0.0.4:1", "", "slow.b.zone", "", "slow.b.zone/10.0.0.5:1", "")
				x.do(tiers.Op{Kind: tiers.OpCreate, Path: "/services/private",
					ACL: []tiers.ACL{{Perms: tiers.PermAll, Who: tiers.Identity{Scheme: "digest", ID: "joe:x"}}}})
				cache := &partialCache{Tier: x.tier, onDemand: onDemand}
				services, err := catalog.Open(catalog.Config{Node: provider{cache}})
				if err != nil {
					t.Fatal(err)
				}
				defer services.Close()
				s, err := discoverydns.New(discoverydns.Config{Services: services})
				if err != nil {
					t.Fatal(err)
				}
				defer s.Close()

				resolve := func(network, name string, qtype uint16) string {
					return formatResponse(queryOver(t, network, s, question(name+".services.strata.", qtype)))
				}
				for _, network := range []string{"udp", "tcp"} {
					for _, q := range queries {
						got := resolve(network, q.name, q.qtype)
						if !strings.Contains(got, q.want) || q.want == "" && got != "" {
							t.Errorf("%s %s over %s = %q, want %q",
								dns.TypeToString[q.qtype], q.name, network, got, q.want)
						}
					}
				}

				cache.online.Store(true)
				time.Sleep(time.Minute)
				for name, want := range map[string]string{"none": "NXDOMAIN", "upper": "A 10.0.0.2"} {
					if got := resolve("udp", name, dns.TypeA); got != want {
						t.Errorf("A %s after the outage = %q, want %q", name, got, want)
					}
				}
			})
		})
	}
}
