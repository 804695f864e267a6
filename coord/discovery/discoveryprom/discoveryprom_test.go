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
