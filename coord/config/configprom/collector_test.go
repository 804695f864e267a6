package configprom_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/strata-coord/strata/coord/config"
	"github.com/strata-coord/strata/coord/config/configprom"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/tiertest/memtier"
)

type node struct{ tier tiers.Tier }

func (n node) Tier() tiers.Tier { return n.tier }

func TestCollectorExportsAgeAndStaleness(t *testing.T) {
	t.Parallel()
	faketime.Test(t, func(t *testing.T) {
		tier := memtier.New(memtier.Options{})
		defer tier.Close()
		all := config.NewGroup(node{tier})
		registry := prometheus.NewRegistry()
		if err := registry.Register(configprom.New(all)); err != nil {
			t.Fatal(err)
		}
		for range 2 {
			v, err := config.Bind(t.Context(), all, "/config/a", config.JSON,
				config.WithMaxAge[int](10*time.Second, nil))
			if err != nil {
				t.Fatal(err)
			}
			defer v.Close()
		}
		wantMetrics := func(want string) {
			t.Helper()
			families, err := registry.Gather()
			if err != nil {
				t.Fatal(err)
			}
			got := ""
			for _, f := range families {
				for _, m := range f.Metric {
					x := m.GetGauge().GetValue()
					if f.GetName() == "strata_config_age_seconds" {
						x = float64(int(x))
					}
					got += fmt.Sprintln(f.GetName(), m.Label[0].GetValue(), x)
				}
			}
			if got != want {
				t.Errorf("got\n%swant\n%s", got, want)
			}
		}
		wantMetrics("strata_config_age_seconds /config/a 0\n" +
			"strata_config_expired /config/a 0\nstrata_config_problem /config/a 0\n")
		tier.SetUnavailable(tiers.ErrUnavailable)
		<-time.After(time.Minute)
		wantMetrics("strata_config_age_seconds /config/a 60\n" +
			"strata_config_expired /config/a 1\nstrata_config_problem /config/a 1\n")
	})
}

func TestCollectorReportsProblemOfAnyBindingOfPath(t *testing.T) {
	t.Parallel()
	tier := memtier.New(memtier.Options{})
	defer tier.Close()
	all := config.NewGroup(node{tier})
	if _, err := config.Put(t.Context(), all, "/a", []byte("text"), ""); err != nil {
		t.Fatal(err)
	}
	for _, codec := range []config.Codec{config.YAML, config.YAML, config.JSON} { // JSON fails
		v, err := config.Bind(t.Context(), all, "/a", codec, config.WithDefault(""))
		if err != nil {
			t.Fatal(err)
		}
		defer v.Close()
	}
	registry := prometheus.NewRegistry()
	registry.MustRegister(configprom.New(all))

	for range 20 { // the order of the bindings varies
		families, err := registry.Gather()
		if err != nil {
			t.Fatal(err)
		}
		for _, f := range families {
			if x := f.Metric[0].GetGauge().GetValue(); f.GetName() == "strata_config_problem" && x != 1 {
				t.Fatalf("%s = %v, want 1", f.GetName(), x)
			}
		}
	}
}
