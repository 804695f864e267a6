package steps_test

import (
	"context"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/recipe/steps"
	"github.com/strata-coord/strata/internal/testkit/wrappertest"
	"github.com/strata-coord/strata/tiers"
)

func TestConsistentForwardsCapabilities(t *testing.T) {
	wrappertest.Check(t, wrappertest.Wrapper{Type: "consistentTier", Wrap: steps.Consistent})
}

// routeProbe is a route with a cache, which records how the last read arrived.
type routeProbe struct {
	tiers.Tier
	contract tiers.Contract
	noQuorum bool
	uncached bool
	last     *probedRead
}

type probedRead struct{ fresh, uncached bool }

func (p routeProbe) Contract(string) tiers.Contract { return p.contract }

func (p routeProbe) Uncopied() tiers.Tier {
	p.uncached = true
	return p
}

func (p routeProbe) Read(_ context.Context, q tiers.Query) (tiers.View, error) {
	*p.last = probedRead{q.Fresh, p.uncached}
	if q.Fresh && p.noQuorum {
		return tiers.View{}, tiers.ErrUnavailable
	}
	return tiers.View{}, nil
}

func TestConsistentReadsReadonlyRouteLikeStrongRoute(t *testing.T) {
	strong := routeProbe{contract: tiers.Contract{Linearizable: true, ReplicatedZxids: true}}
	readonly := routeProbe{contract: tiers.Contract{ReplicatedZxids: true}}
	limited, partitioned := readonly, readonly
	limited.contract.MaxStaleness, partitioned.noQuorum = time.Second, true
	plain, prefix, local := tiers.Query{}, tiers.Query{Prefix: true}, tiers.Query{Local: true}
	for name, c := range map[string]struct {
		route routeProbe
		query tiers.Query
		want  probedRead
	}{
		"strong":                     {strong, plain, probedRead{fresh: true}},
		"strong, Prefix":             {strong, prefix, probedRead{}},
		"strong, Local":              {strong, local, probedRead{}},
		"readonly":                   {readonly, plain, probedRead{fresh: true, uncached: true}},
		"readonly, Prefix":           {readonly, prefix, probedRead{uncached: true}},
		"readonly, Local":            {readonly, local, probedRead{fresh: true, uncached: true}},
		"readonly, Local, no quorum": {partitioned, local, probedRead{uncached: true}},
		"staleness limit, Prefix":    {limited, prefix, probedRead{fresh: true, uncached: true}},
		"eventual":                   {routeProbe{}, plain, probedRead{}},
	} {
		var got probedRead
		c.route.last = &got
		if _, err := steps.Consistent(c.route).Read(t.Context(), c.query); err != nil {
			t.Errorf("%s: Read = %v, want nil", name, err)
		}
		if got != c.want {
			t.Errorf("%s: read = %+v, want %+v", name, got, c.want)
		}
	}
}
