package coord_test

import (
	"flag"
	"fmt"
	"testing"
	"time"

	"github.com/strata-coord/strata/coord"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/internal/testkit/faults/eventualsearch"
	"github.com/strata-coord/strata/internal/testkit/longtest"
)

var (
	eventualSeed  = flag.Uint64("eventual.seed", 1, "first seed; 0 derives it from the clock")
	eventualSeeds = flag.Uint64("eventual.seeds", 4, "number of consecutive seeds")
	eventualTime  = flag.Duration("eventual.time", 0, "run new seeds for this long, instead of -eventual.seeds")
	eventualOnly  = flag.String("eventual.only", "", `omit the seeds of other deployments than "standalone", "cluster" or "fleet"`)
)

func TestEventualTierKeepsZnodes(t *testing.T) {
	checked := longtest.SafetySearch(t, eventualsearch.Znodes, eventualsearch.Mechanisms()...)
	internals := eventualsearch.Internals{TuneEventual: coord.SetGossipParts, MemberTier: coord.MemberTier}
	first, start := *eventualSeed, time.Now()
	if first == 0 {
		first = uint64(start.UnixMilli())
	}
	continues := func(seed uint64) bool {
		if *eventualTime > 0 {
			return time.Since(start) < *eventualTime
		}
		return seed < first+*eventualSeeds
	}

	for seed := first; continues(seed); seed++ {
		if *eventualOnly != "" && *eventualOnly != string(eventualsearch.DeploymentOf(seed)) {
			continue
		}
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			faketime.Test(t, func(t *testing.T) {
				eventualsearch.Run(t, seed, checked, internals)
			})
		})
	}
}
