package config_test

import (
	"errors"
	"testing"
	"time"

	"github.com/strata-coord/strata/coord"
	"github.com/strata-coord/strata/coord/config"
	"github.com/strata-coord/strata/tiers"
)

// A frozen member does not make values stale elsewhere. A partition makes values stale only on the
// isolated member.
func TestOnlyUnreachableMemberHasStaleValues(t *testing.T) {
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
					t.Fatalf("Err on the agent while %s is frozen = %v, want nil",
						c.Node(i).Name(), err)
				}
				if err := member.value.Err(); err != nil && i != 2 {
					t.Fatalf("Err on a member while %s is frozen = %v", c.Node(i).Name(), err)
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
		member.wantValue(t, "a", tiers.ErrStale)
		remote.wantValue(t, "b", nil)
		c.Heal()
		<-time.After(10 * time.Second)
		member.wantValue(t, "b", nil)
		remote.wantValue(t, "b", nil)
	})
}

// The value's route moves to another tier, whose zxids are unrelated to the previous ones.
func TestValueFollowsRouteToAnotherTier(t *testing.T) {
	onCluster(t, nil, func(t *testing.T, c *cluster) {
		values := []binding{c.bindAt("member", c.Node(2)), c.bindAt("agent", c.agent)}
		for _, b := range values {
			defer b.value.Close()
		}
		if err := values[0].value.Set(t.Context(), features{Checkout: "a"}); err != nil {
			t.Fatal(err)
		}
		<-time.After(10 * time.Second) // lets the members discover each other
		if _, err := c.Node(0).Upgrade(t.Context()); err != nil {
			t.Fatal(err)
		}
		<-time.After(10 * time.Second) // lets the members agree on their routes
		for _, tier := range []string{coord.TierEventual, coord.TierStrong} {
			_, err := c.Node(0).ChangeRoutes(t.Context(), coord.RouteChange{
				Set: []coord.Route{{Prefix: "/config", Tier: tier}}, Hide: true})
			if err != nil {
				t.Fatal(err)
			}
			<-time.After(10 * time.Second)
			if tier == coord.TierEventual {
				for _, b := range values {
					b.wantValue(t, "a", tiers.ErrNoNode) // the znode is hidden in the previous tier
				}
			}
			if err := values[0].value.Set(t.Context(), features{Checkout: tier}); err != nil {
				t.Fatal(err)
			}
			<-time.After(10 * time.Second)
			for _, b := range values {
				b.wantValue(t, tier, nil)
			}
		}
	})
}

func TestACLProtectsValueOnMembersAndAgents(t *testing.T) {
	onCluster(t, nil, func(t *testing.T, c *cluster) {
		me := config.WithIdentity[features](config.Digest("shop", "secret"))
		values := []binding{c.bindAt("agent", c.agent, me), c.bindAt("member", c.Node(2), me)}
		if err := values[0].value.Set(t.Context(), features{Checkout: "mine"}); err != nil {
			t.Fatal(err)
		}
		<-time.After(time.Second)
		for _, b := range values {
			b.wantValue(t, "mine", nil)
			b.value.Close()
		}
		for _, n := range []config.Node{c.agent, c.Node(0)} {
			if _, err := config.Bind[features](t.Context(), n, path, config.JSON); !errors.Is(err,
				tiers.ErrNoAuth) {
				t.Errorf("anonymous Bind = %v, want ErrNoAuth", err)
			}
		}
	})
}
