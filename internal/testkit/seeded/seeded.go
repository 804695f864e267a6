// Package seeded gives the simulated clusters of Strata's own tests fixed seeds.
//
// coordtest draws a new seed for each cluster, which suits an application that searches for bugs. A
// test that gates a change should instead have the same latencies and faults in every run.
package seeded

import (
	"hash/crc32"
	"math/rand/v2"
	"os"
	"testing"

	"github.com/strata-coord/strata/coord/coordtest"
)

// newSeedsVariable is the environment variable with which .ci/explore requests new seeds.
const newSeedsVariable = "STRATA_TEST_NEW_SEEDS"

// NewCluster is like [coordtest.NewCluster], but the default seed depends only on the test's name,
// unless STRATA_TEST_NEW_SEEDS is set. [coordtest.Seed] and COORDTEST_SEED override that default.
func NewCluster(t testing.TB, members int, opts ...coordtest.Option) *coordtest.Cluster {
	t.Helper()
	return coordtest.NewCluster(t, members,
		append([]coordtest.Option{coordtest.Seed(defaultSeed(t))}, opts...)...)
}

func defaultSeed(t testing.TB) uint64 {
	t.Helper()
	if os.Getenv(newSeedsVariable) == "" {
		return uint64(crc32.ChecksumIEEE([]byte(t.Name())))
	}
	seed := rand.Uint64()
	t.Logf("drew a new seed; replay with: COORDTEST_SEED=%d", seed)
	return seed
}
