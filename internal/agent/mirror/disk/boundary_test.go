package disk

import (
	"math"
	"reflect"
	"testing"

	"github.com/strata-coord/strata/internal/testkit/boundary"
	"github.com/strata-coord/strata/tiers"
)

func TestCachesLoadAtLimits(t *testing.T) {
	const seeds, znodes = 10, 100
	for seed := range uint64(seeds) {
		s, dir := boundary.New(seed), t.TempDir()
		want := newTestCopy("/config", znodes)
		want.Sum, want.Zxid = uint64(s.Int64()), tiers.Zxid(s.Int64())
		for _, z := range want.Znodes {
			z.Stat = *boundary.Fill[tiers.Stat](s)
			z.ACL = []tiers.ACL{*boundary.Fill[tiers.ACL](s)}
		}
		cluster := testCluster
		contract := *boundary.Fill[tiers.Contract](s)
		contract.ExtendedOps, contract.Generation = false, 0 // they describe the connection
		cluster.Contracts = map[string]tiers.Contract{"/": contract}
		d, _ := openDisk(t, dir, "web", "a:1")
		save(t, d, &cluster, want)
		d.Close()

		d, log := openDisk(t, dir, "web", "a:1")
		got := d.Load(want.Path, math.MaxInt64)
		if got == nil {
			t.Fatalf("seed %d: Load = nil, want the cache; log: %s", seed, log)
		}
		got.Age = want.Age // it grows with the time
		if !reflect.DeepEqual(got, want) {
			t.Errorf("seed %d: Load = %+v, want %+v", seed, got, want)
		}
		if got := d.Contracts(); !reflect.DeepEqual(got, cluster.Contracts) {
			t.Errorf("seed %d: Contracts = %+v, want %+v", seed, got, cluster.Contracts)
		}
	}
}
