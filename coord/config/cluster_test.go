package config_test

import (
	"errors"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/strata-coord/strata/agent"
	"github.com/strata-coord/strata/coord"
	"github.com/strata-coord/strata/coord/config"
	"github.com/strata-coord/strata/coord/coordtest"
	"github.com/strata-coord/strata/internal/testkit/clustertest"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/internal/testkit/simnet"
	"github.com/strata-coord/strata/tiers"
)

// cluster is three members and an agent on fake time.
type cluster struct {
	*coordtest.Cluster
	t     *testing.T
	net   *simnet.Net // for byte counts and the faults that coordtest does not offer
	agent *agent.Agent
}

const members = 3

// onCluster runs f on fake time.
func onCluster(t *testing.T, routes []coord.Route, f func(t *testing.T, c *cluster)) {
	t.Helper()
	t.Parallel()
	faketime.Test(t, func(t *testing.T) {
		c := coordtest.NewCluster(t, members, coordtest.Seed(1),
			coordtest.Configure(func(_ int, cfg *coord.Config) { cfg.Routes = routes }))
		f(t, &cluster{
			Cluster: c, t: t, net: c.Network(0).(*clustertest.Machine).Net,
			agent: c.Agent(c.AddAgent()),
		})
	})
}

// binding is a Value that is bound on a member or an agent.
type binding struct {
	name  string
	all   *config.Group
	value *config.Value[features]
}

// bindAt binds the features document on n, in a new group.
func (c *cluster) bindAt(name string, n config.Node, opts ...config.Option[features]) binding {
	c.t.Helper()
	all := config.NewGroup(n)
	v, err := config.Bind(c.t.Context(), all, path, config.JSON, opts...)
	if err != nil {
		c.t.Fatal(err)
	}
	return binding{name, all, v}
}

func (b binding) wantValue(t *testing.T, checkout string, is error) {
	t.Helper()
	t.Log(b.name)
	wantValue(t, b.value, checkout, is)
}

// Without a quorum, a Value reports ErrStale on members and agents. WithMaxAge determines whether
// it also falls back to a safe value and makes its group unready.
func TestValueBecomesStaleWithoutQuorum(t *testing.T) {
	onCluster(t, nil, func(t *testing.T, c *cluster) {
		safe := config.WithMaxAge(20*time.Second, func(last features) features {
			last.Checkout = "safe"
			return last
		})
		keep := config.WithMaxAge[features](20*time.Second, nil)
		values := []binding{
			c.bindAt("member", c.Node(2)), c.bindAt("agent", c.agent),
			c.bindAt("member with a safe value", c.Node(2), safe),
			c.bindAt("agent that keeps its value", c.agent, keep),
		}
		if err := values[0].value.Set(t.Context(), features{Checkout: "a", Limit: 1}); err != nil {
			t.Fatal(err)
		}
		<-time.After(time.Minute)
		for _, b := range values {
			b.wantValue(t, "a", nil)
			<-b.value.Changed()
			if s := b.all.Status(); len(s) != 1 || s[0].Path != path || time.Since(s[0].AsOf) > 2*time.Second {
				t.Errorf("%s: Status = %+v, want one fresh value", b.name, s)
			}
		}
		lost := time.Now()
		c.Crash(0)
		c.Crash(1)
		for _, b := range values {
			<-b.value.Changed()
			b.wantValue(t, "a", tiers.ErrStale)
			if took := time.Since(lost); took > 6*time.Second {
				t.Errorf("%s: reported ErrStale after %v, want at most 6s", b.name, took)
			}
			var old *config.StaleError
			if !errors.As(b.value.Err(), &old) || old.Since.After(lost.Add(time.Second)) ||
				lost.Sub(old.Since) > 3*time.Second {
				t.Errorf("%s: Err = %v, want a StaleError since about %v",
					b.name, b.value.Err(), lost)
			}
			if err := b.all.Ready(); err != nil {
				t.Errorf("%s: Ready within the maximum age = %v, want nil", b.name, err)
			}
		}
		<-time.After(time.Minute)
		for i, b := range values {
			checkout := "a"
			if i == 2 {
				checkout = "safe"
			}
			b.wantValue(t, checkout, tiers.ErrStale)
			if err := b.all.Ready(); errors.Is(err, tiers.ErrStale) != (i >= 2) {
				t.Errorf("%s: Ready = %v, want ErrStale only with WithMaxAge", b.name, err)
			}
		}
		c.Restart(0)
		c.Restart(1)
		<-time.After(time.Minute)
		for _, b := range values {
			b.wantValue(t, "a", nil)
			if err := b.all.Ready(); err != nil {
				t.Errorf("%s: Ready after recovery = %v, want nil", b.name, err)
			}
			b.value.Close()
			if s := b.all.Status(); len(s) > 0 {
				t.Errorf("Status after Close = %+v, want no values", s)
			}
		}
	})
}

// On a removed member, values become stale, sooner on a route with MaxStaleness.
func TestValueBecomesStaleOnRemovedMember(t *testing.T) {
	routes := []coord.Route{{Prefix: "/config", Tier: coord.TierReadonly},
		{Prefix: "/config/quick", Tier: coord.TierReadonly, MaxStaleness: time.Second}}
	onCluster(t, routes, func(t *testing.T, c *cluster) {
		removed, stays := c.bindAt("removed", c.Node(2)), c.bindAt("stays", c.Node(1))
		defer removed.value.Close()
		defer stays.value.Close()
		quick, err := config.Bind[int](t.Context(), c.Node(2), "/config/quick/n", config.JSON)
		if err != nil {
			t.Fatal(err)
		}
		defer quick.Close()
		if err := quick.Set(t.Context(), 1); err != nil {
			t.Fatal(err)
		}
		err = c.Node(0).ChangeMember(t.Context(), c.Node(2).Name(), coord.RemoveMember, true)
		if err != nil {
			t.Fatal(err)
		}
		if err := stays.value.Set(t.Context(), features{Checkout: "new"}); err != nil {
			t.Fatal(err)
		}
		<-time.After(3 * time.Second)
		if err := quick.Err(); !errors.Is(err, tiers.ErrStale) || quick.Load() != 1 {
			t.Errorf("value on a route with a MaxStaleness of 1s = %d, %v, want 1 and ErrStale",
				quick.Load(), err)
		}
		<-time.After(3 * time.Second)
		removed.wantValue(t, "", tiers.ErrStale)
		stays.wantValue(t, "new", nil)
	})
}

func TestBindWithoutQuorumUsesDefaultUntilRecovery(t *testing.T) {
	onCluster(t, nil, func(t *testing.T, c *cluster) {
		first := c.bindAt("before", c.Node(0))
		if err := first.value.Set(t.Context(), features{Checkout: "a"}); err != nil {
			t.Fatal(err)
		}
		first.value.Close()
		for i := range members {
			c.Crash(i)
		}
		c.Restart(2)
		start := time.Now()
		v, err := config.Bind(withTimeout(t, 3*time.Second), c.Node(2), path, config.JSON,
			config.WithDefault(features{Checkout: "default"}))
		if err != nil {
			t.Fatal(err)
		}
		defer v.Close()
		if took := time.Since(start); took > 4*time.Second {
			t.Errorf("Bind took %v, want at most 4s", took)
		}
		wantValue(t, v, "default", tiers.ErrStale)
		c.Restart(0)
		c.Restart(1)
		for v.Load().Checkout != "a" || v.Err() != nil { // the saved value can arrive first
			<-v.Changed()
		}
		wantValue(t, v, "a", nil)
	})
}

// Clients on members and an agent add keys to one document while a member crashes and restarts.
func TestConcurrentUpdatesSurviveMemberCrash(t *testing.T) {
	onCluster(t, nil, func(t *testing.T, c *cluster) {
		var mu sync.Mutex
		written, unknown := make(map[string]bool), make(map[string]bool)
		var work sync.WaitGroup
		for i, n := range []config.Node{c.Node(0), c.Node(2), c.agent, c.agent} {
			v, err := config.Bind(t.Context(), n, "/config/keys", config.YAML,
				config.WithDefault(map[string]bool{}))
			if err != nil {
				t.Fatal(err)
			}
			defer v.Close()
			work.Go(func() {
				for k := range 25 {
					key := fmt.Sprint(i, "-", k)
					err := v.Update(t.Context(), func(m *map[string]bool) error {
						(*m)[key] = true
						return nil
					})
					mu.Lock()
					switch {
					case err == nil:
						written[key] = true
					case errors.Is(err, tiers.ErrUnknownOutcome):
						unknown[key] = true
					default:
						t.Errorf("update: %v", err)
					}
					mu.Unlock()
					<-time.After(100 * time.Millisecond)
				}
			})
		}
		<-time.After(time.Second)
		c.Crash(1)
		<-time.After(time.Second)
		c.Restart(1)
		work.Wait()
		v, err := config.Bind[map[string]bool](t.Context(), c.agent, "/config/keys", config.YAML)
		if err != nil {
			t.Fatal(err)
		}
		defer v.Close()
		stored := v.Load()
		for key := range written {
			if !stored[key] {
				t.Errorf("acknowledged key %s is missing", key)
			}
		}
		if len(written) < 90 || len(stored) > len(written)+len(unknown) {
			t.Errorf("%d keys acknowledged, %d with an unknown outcome and %d stored, want at least 90 acknowledged and no others stored",
				len(written), len(unknown),
				len(stored))
		}
	})
}
