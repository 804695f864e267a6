package discoveryprom_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/strata-coord/strata/coord/discovery"
	"github.com/strata-coord/strata/coord/discovery/catalog"
	"github.com/strata-coord/strata/coord/discovery/discoveryprom"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/tiertest/memtier"
)

type node struct{ tier tiers.Tier }

func (n node) Tier() tiers.Tier { return n.tier }

type fakeDNS map[string]uint64

func (a fakeDNS) Answers() map[string]uint64 { return a }
func (a fakeDNS) Limited() uint64            { return 2 }

func TestMetricsReportServicesChecksAndDNS(t *testing.T) {
	t.Parallel()
	faketime.Test(t, func(t *testing.T) {
		tier := memtier.New(memtier.Options{Mounts: []string{"/services"}})
		defer tier.Close()
		put := func(path, data string) {
			if _, err := tiers.Do(t.Context(), tier, tiers.Txn{Ops: []tiers.Op{{
				Kind: tiers.OpCreate, Path: path, Data: []byte(data),
				ACL: tiers.OpenACL}}}); err != nil {
				t.Fatal(err)
			}
		}
		put("/services/api", "")
		put("/services/api/1:1", "")
		put("/services/api/2:1", `{"addr":"2:1","state":"draining"}`)
		put("/services/web", "")
		services, err := catalog.Open(catalog.Config{Node: node{tier}})
		if err != nil {
			t.Fatal(err)
		}
		defer services.Close()
		m, registry := discoveryprom.New(), prometheus.NewRegistry()
		if err := registry.Register(m); err != nil {
			t.Fatal(err)
		}
		// gather returns the nonzero series as text, and the number of other series.
		gather := func() (text string, zero int) {
			synctest.Wait()
			families, err := registry.Gather()
			if err != nil {
				t.Fatal(err)
			}
			for _, f := range families {
				for _, x := range f.Metric {
					value := x.GetGauge().GetValue() + x.GetCounter().GetValue() +
						float64(x.GetHistogram().GetSampleCount())
					if value == 0 {
						zero++
						continue
					}
					text += strings.TrimPrefix(f.GetName(), "strata_")
					for _, l := range x.Label {
						text += " " + l.GetValue()
					}
					text += fmt.Sprintf(" %v\n", value)
				}
			}
			return text, zero
		}
		if text, zero := gather(); text != "" || zero != 0 {
			t.Errorf("metrics before SetServices = %s, want none", text)
		}
		m.SetServices(services, false)
		if text, zero := gather(); text != "discovery_services 2\n" || zero != 0 {
			t.Errorf("metrics without watched services = %s, want only discovery_services", text)
		}
		m.SetServices(services, true)
		m.SetDNS(fakeDNS{"NOERROR": 3})
		check := m.Check(discovery.Check{Probe: func(context.Context) error {
			<-time.After(time.Second)
			return errors.New("unhealthy")
		}})
		if check.Probe(t.Context()) == nil {
			t.Error("wrapped Probe() = nil, want the probe's error")
		}
		text, zero := gather()
		const want = `discovery_changes_total api 1
discovery_check_duration_seconds critical 1
discovery_instances api draining 1
discovery_instances api passing 1
discovery_services 2
dns_answers_total NOERROR 3
dns_limited_total 2
`
		if text != want || zero != 15 {
			t.Errorf("got %d zero series (want 15) and:\n%swant:\n%s", zero, text, want)
		}
		tier.SetUnavailable(tiers.ErrUnavailable)
		<-time.After(time.Minute)
		if text, _ := gather(); !strings.Contains(text, "discovery_kept api 1\n") ||
			!strings.Contains(text, "discovery_age_seconds api 6") {
			t.Errorf("metrics during an outage:\n%swant discovery_kept and discovery_age_seconds",
				text)
		}
	})
}

// series returns the nonzero series of a registry, except ages.
func series(t *testing.T, registry *prometheus.Registry) (text string) {
	t.Helper()
	synctest.Wait()
	families, err := registry.Gather()
	if err != nil {
		t.Fatal(err)
	}
	for _, f := range families {
		for _, x := range f.Metric {
			value := x.GetGauge().GetValue() + x.GetCounter().GetValue()
			if value == 0 || f.GetName() == "strata_discovery_age_seconds" {
				continue
			}
			text += strings.TrimPrefix(f.GetName(), "strata_discovery_")
			for _, l := range x.Label {
				text += " " + l.GetValue()
			}
			text += fmt.Sprintf(" %v\n", value)
		}
	}
	return text
}

func TestCrashOfProtectedInstancesAppearsInTotals(t *testing.T) {
	t.Parallel()
	faketime.Test(t, func(t *testing.T) {
		tier := memtier.New(memtier.Options{Mounts: []string{"/services"}})
		defer tier.Close()
		owner := tiers.Identity{Scheme: "x509", ID: "CN=owner"}
		private, privileged := []tiers.ACL{{Perms: tiers.PermAll, Who: owner}}, tiers.As(tier, owner)
		submit := func(session tiers.SessionID, op tiers.Op) {
			txn := tiers.Txn{Session: session, Ops: []tiers.Op{op}}
			if _, err := tiers.Do(t.Context(), privileged, txn); err != nil {
				t.Fatal(err)
			}
		}
		register := func(session tiers.SessionID, name string, serviceACL, instanceACL []tiers.ACL) {
			submit(0, tiers.Op{Kind: tiers.OpCreate, Path: "/services/" + name, ACL: serviceACL})
			submit(session, tiers.Op{Kind: tiers.OpOpenSession, Timeout: time.Hour})
			submit(session, tiers.Op{Kind: tiers.OpCreate, Path: "/services/" + name + "/a:1",
				Mode: tiers.Ephemeral, ACL: instanceACL})
		}
		register(1, "open", tiers.OpenACL, tiers.OpenACL)
		register(2, "mixed", tiers.OpenACL, private)
		register(3, "db", private, private)
		register(4, "web", private, private)
		open := func(tier tiers.Tier) *catalog.Catalog {
			services, err := catalog.Open(catalog.Config{Node: node{tier}})
			if err != nil {
				t.Fatal(err)
			}
			return services
		}
		public, protected := open(tier), open(privileged)
		defer public.Close()
		defer protected.Close()
		m, registry := discoveryprom.New(), prometheus.NewRegistry()
		registry.MustRegister(m)
		m.SetServices(public, true)
		m.SetProtectedServices(protected)
		want := `changes_total (protected) 3
changes_total open 1
instances (protected) passing 3
instances open passing 1
services 4
`
		if got := series(t, registry); got != want {
			t.Errorf("metrics of healthy services:\n%swant:\n%s", got, want)
		}
		for _, session := range []tiers.SessionID{1, 2, 3} {
			submit(session, tiers.Op{Kind: tiers.OpCloseSession, Expired: true})
		}
		want = `changes_total (protected) 5
changes_total open 2
instances (protected) passing 1
instances (protected, failing) unreachable 2
instances open unreachable 1
kept (protected, failing) 1
kept open 1
services 4
`
		if got := series(t, registry); got != want {
			t.Errorf("metrics after the crashes:\n%swant:\n%s", got, want)
		}
	})
}
