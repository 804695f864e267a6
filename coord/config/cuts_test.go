package config_test

import (
	"errors"
	"testing"
	"time"

	"github.com/strata-coord/strata/coord"
	"github.com/strata-coord/strata/coord/config"
	"github.com/strata-coord/strata/tiers"
)

// Members that hang, one after the other, are no reason to call a value old; a member that is cut
// off is, for the programs that have only that.
func TestCutsAndHangs(t *testing.T) {
	onCluster(t, nil, func(t *testing.T, c *cluster) {
		member, remote := c.bindAt("member", c.Node(2)), c.bindAt("agent", c.agent)
		defer member.value.Close()
		defer remote.value.Close()
		if err := member.value.Set(t.Context(), features{Checkout: "a"}); err != nil {
			t.Fatal(err)
		}
		<-time.After(5 * time.Second)
		for i := range members {
			c.net.Freeze(c.Host(i))
			for range 100 {
				<-time.After(100 * time.Millisecond)
				if err := remote.value.Err(); err != nil {
					t.Fatalf("while %s hangs: %v", c.Node(i).Name(), err)
				}
				if err := member.value.Err(); err != nil && i != 2 {
					t.Fatalf("beside %s, which hangs: %v", c.Node(i).Name(), err)
				}
			}
			c.net.Thaw(c.Host(i))
			<-time.After(5 * time.Second)
		}
		c.Isolate(2)
		<-time.After(10 * time.Second)
		if err := remote.value.Set(t.Context(), features{Checkout: "b"}); err != nil {
			t.Fatal(err)
		}
		member.wants(t, "a", tiers.ErrStale)
		remote.wants(t, "b", nil)
		c.Heal()
		<-time.After(10 * time.Second)
		member.wants(t, "b", nil)
		remote.wants(t, "b", nil)
	})
}

// The path of a value goes to another tier, where zxids count anew. The value follows.
func TestRouteGoesToAnotherTree(t *testing.T) {
	onCluster(t, nil, func(t *testing.T, c *cluster) {
		values := []place{c.bindAt("member", c.Node(2)), c.bindAt("agent", c.agent)}
		for _, b := range values {
			defer b.value.Close()
		}
		if err := values[0].value.Set(t.Context(), features{Checkout: "a"}); err != nil {
			t.Fatal(err)
		}
		<-time.After(10 * time.Second) // the members get to know each other
		if _, err := c.Node(0).Upgrade(t.Context()); err != nil {
			t.Fatal(err)
		}
		<-time.After(10 * time.Second) // and decide their routes
		for _, tier := range []string{coord.TierEventual, coord.TierStrong} {
			_, err := c.Node(0).ChangeRoutes(t.Context(), coord.RouteChange{
				Set: []coord.Route{{Prefix: "/config", Tier: tier}}, Hide: true})
			if err != nil {
				t.Fatal(err)
			}
			<-time.After(10 * time.Second)
			if tier == coord.TierEventual {
				for _, b := range values {
					b.wants(t, "a", tiers.ErrNoNode) // it is hidden in the other tree
				}
			}
			if err := values[0].value.Set(t.Context(), features{Checkout: tier}); err != nil {
				t.Fatal(err)
			}
			<-time.After(10 * time.Second)
			for _, b := range values {
				b.wants(t, tier, nil)
			}
		}
	})
}

// An access control list protects a value from programs at members and through agents alike.
func TestIdentityThroughAgents(t *testing.T) {
	onCluster(t, nil, func(t *testing.T, c *cluster) {
		me := config.WithIdentity[features](config.Digest("shop", "secret"))
		values := []place{c.bindAt("agent", c.agent, me), c.bindAt("member", c.Node(2), me)}
		if err := values[0].value.Set(t.Context(), features{Checkout: "mine"}); err != nil {
			t.Fatal(err)
		}
		<-time.After(time.Second)
		for _, b := range values {
			b.wants(t, "mine", nil)
			b.value.Close()
		}
		for _, n := range []config.Node{c.agent, c.Node(0)} {
			if _, err := config.Bind[features](t.Context(), n, path, config.JSON); !errors.Is(err,
				tiers.ErrNoAuth) {
				t.Errorf("anybody reads it: %v", err)
			}
		}
	})
}
