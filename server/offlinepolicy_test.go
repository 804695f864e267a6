package server

import (
	"context"
	"testing"
	"time"

	"github.com/strata-coord/strata/agent"
	"github.com/strata-coord/strata/coord/discovery"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/internal/testkit/faults/sessionorder"
	"github.com/strata-coord/strata/tiers"
)

// policyCase is a way in which an agent caches services that no watcher has followed.
type policyCase struct {
	dir     string // the parent of the services
	mirror  []string
	listed  bool // a client of the agent lists the instances without package discovery
	relay   bool // only the agent's relay has the mirror
	restart bool // the agent restarts from its disk cache during the outage
}

func TestOfflineAgentHasSettingsOfCachedServices(t *testing.T) {
	t.Parallel()
	for name, tc := range map[string]policyCase{
		"mirrored route":     {dir: "/services", mirror: []string{"/services"}},
		"mirrored services":  {dir: "/config", mirror: []string{"/config/db", "/config/api"}},
		"mirrored root":      {dir: "/services", mirror: []string{"/"}, listed: true},
		"eventual on demand": {dir: "/services", listed: true},
		"readonly on demand": {dir: "/config", listed: true},
		"relay":              {dir: "/services", mirror: []string{"/services"}, relay: true},
		"restart":            {dir: "/services", mirror: []string{"/services"}, restart: true},
	} {
		t.Run(name, func(t *testing.T) { faketime.Test(t, tc.run) })
	}
}

func (tc policyCase) run(t *testing.T) {
	ctx, scenario := t.Context(), sessionorder.Scenario{Members: 1, Agents: 1}
	if tc.relay {
		scenario.Relays = 1
	}
	node, cacheDir := scenario.Nodes()-1, t.TempDir()
	s := newSimulation(t, scenario, func(cfg *agent.Config) {
		cfg.Dir = ""
		if !tc.relay || cfg.Listen != "" {
			cfg.Mirror = tc.mirror
		}
		if tc.restart {
			cfg.Dir, cfg.MirrorBytes = cacheDir, -1
		}
	})
	closed, drained := tc.dir+"/db", tc.dir+"/api"
	for _, service := range []string{closed, drained} {
		for _, id := range []string{"a", "b"} {
			r, err := discovery.Register(ctx, s.Node(0), service, discovery.Instance{ID: id, Addr: id + ":1"})
			if err != nil {
				t.Fatalf("register at %s: %v", service, err)
			}
			defer r.Close()
			if tc.listed {
				<-time.After(time.Second)
				q := tiers.Query{Path: service, Want: tiers.WantChildren}
				if _, err := s.Agent(node).Tier().Read(ctx, q); err != nil {
					t.Fatalf("list %s: %v", service, err)
				}
			}
		}
	}
	if err := discovery.SetFailClosed(ctx, s.Node(0), closed, true); err != nil {
		t.Fatalf("make %s fail-closed: %v", closed, err)
	}
	if err := discovery.Mark(ctx, s.Node(0), drained, "a", discovery.Draining, "", ""); err != nil {
		t.Fatalf("drain an instance of %s: %v", drained, err)
	}
	<-time.After(10 * time.Second) // until the agent has saved its cache

	s.Crash(0)
	if tc.restart {
		s.Crash(node)
		s.Restart(node)
	}
	<-time.After(15 * time.Second)
	for service, want := range map[string]int{closed: 0, drained: 1} {
		if got := countReady(ctx, t, s.Agent(node), service); got != want {
			t.Errorf("%s has %d ready instances during the outage, want %d", service, got, want)
		}
	}
}

// A watcher that cannot read the settings starts without them.
func TestHolderFollowsServiceWithItsSettingsAtOfflineAgent(t *testing.T) {
	t.Parallel()
	runOutage(t, "drain", func(o *outage) {
		const service = "/services/api"
		r, err := discovery.Register(o.t.Context(), o.Node(0), service, discovery.Instance{ID: "b", Addr: "b:1"})
		if err != nil {
			o.t.Fatalf("register at %s: %v", service, err)
		}
		defer r.Close()
		if err := discovery.SetFailClosed(o.t.Context(), o.Node(0), service, true); err != nil {
			o.t.Fatalf("make %s fail-closed: %v", service, err)
		}
		<-time.After(time.Second)
		held := o.acquire(func() {})
		o.killAll()
		<-time.After(pastFailover)
		if got := countReady(held, o.t, o.Agent(o.agent), service); got != 0 {
			o.t.Errorf("%s has %d ready instances under the lock, want none", service, got)
		}
	})
}

// countReady returns the number of instances that a new watcher of the service can pick.
func countReady(ctx context.Context, t *testing.T, a *agent.Agent, service string) int {
	t.Helper()
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	w, err := discovery.Follow(ctx, a, service)
	if err != nil {
		t.Fatalf("follow %s: %v", service, err)
	}
	defer w.Close()
	picked := map[string]bool{}
	for range 50 {
		if instance, err := w.Pick(); err == nil {
			picked[instance.ID] = true
		}
	}
	return len(picked)
}
