package httpapi

import (
	"context"
	"errors"
	"net/netip"
	"reflect"
	"testing"

	"github.com/strata-coord/strata/coord/limits"
	"github.com/strata-coord/strata/internal/agent/agentserver"
	"github.com/strata-coord/strata/internal/recipe/throttle"
	"github.com/strata-coord/strata/internal/traffic/gate"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/tiertest/memtier"
)

// limited is the policy of a method to which rate limits apply.
const limited = "rate limits apply"

// These are the reasons why a method of the Go API is exempt from rate limits.
const (
	exemptSession = "clients must be able to reconnect, renew and close sessions"
	exemptWatch   = "a new lock holder adds a watch while other clients wait for the lock"
	exemptZK      = "only ZooKeeper listeners call it, and they apply the limits themselves"
	exemptLocal   = "it uses only local memory"
)

// methodPolicies has the policy of each method of the Go API, and a sample call for those that are
// limited.
var methodPolicies = map[string]struct {
	policy string
	call   func(context.Context, tiers.Tier) error
}{
	"Read": {limited, func(ctx context.Context, t tiers.Tier) error {
		_, err := t.Read(ctx, tiers.Query{Path: "/", Waits: true, Want: tiers.WantNothing,
			Fresh: true})
		return err
	}},
	"Submit": {limited, func(ctx context.Context, t tiers.Tier) error {
		_, err := t.Submit(ctx, tiers.Txn{Waits: true, Ops: []tiers.Op{{Kind: tiers.OpCheck,
			Path: "/", Version: tiers.AnyVersion}}}).Wait(ctx)
		return err
	}},
	"Follow": {policy: exemptZK}, "AddWatch": {policy: exemptWatch}, "Unwatch": {policy: exemptLocal},
	"HasWatch": {policy: exemptLocal}, "Contract": {policy: exemptLocal}, "Touch": {policy: exemptSession},
	// Session methods:
	"Open": {limited, func(_ context.Context, t tiers.Tier) error {
		_, err := t.(agentserver.Throttler).Enter()
		return err
	}},
	"Attach": {policy: exemptSession}, "Detach": {policy: exemptSession},
	"Close": {policy: exemptSession}, "SafeUntil": {policy: exemptLocal},
}

func TestEveryGoMethodFollowsItsRateLimitPolicy(t *testing.T) {
	tree := memtier.New(memtier.Options{})
	defer tree.Close()
	g := new(gate.Gate)
	if err := g.Set([]limits.Limit{{Client: "10.0.0.7", Rate: 0.001, Sessions: 1}}); err != nil {
		t.Fatal(err)
	}
	held := throttle.Over(tree, g, netip.MustParseAddr("10.0.0.7"), "")
	for _, name := range []string{"Read", "Open"} { // uses up the burst
		if err := methodPolicies[name].call(t.Context(), held); err != nil {
			t.Errorf("first %s = %v, want success", name, err)
		}
	}
	for _, methods := range []reflect.Type{reflect.TypeFor[tiers.Tier](),
		reflect.TypeFor[tiers.SafeSessions]()} {
		for method := range methods.Methods() {
			name := method.Name
			method, known := methodPolicies[name]
			if !known {
				t.Errorf("%v.%s has no policy: add it to methodPolicies", methods, name)
			}
			if method.policy != limited {
				continue
			}
			var limitErr *tiers.LimitedError
			if err := method.call(t.Context(), held); !errors.As(err, &limitErr) {
				t.Errorf("%s = %v, want a LimitedError", name, err)
			}
		}
	}
}
