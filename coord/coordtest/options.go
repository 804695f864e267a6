package coordtest

import "github.com/strata-coord/strata/coord"

// Option configures [NewCluster].
type Option func(*options)

type options struct {
	seed      uint64
	configure []func(int, *coord.Config)
}

// Seed fixes the seed of [Cluster.RandomFaults] and of the network's latencies. By default, each
// cluster has a random seed. The environment variable COORDTEST_SEED overrides both.
func Seed(seed uint64) Option { return func(o *options) { o.seed = seed } }

// Configure calls f once for each member, including those of [Cluster.AddMember], to adjust
// settings such as Routes, SessionTimeout, Role or Logger. f must not change Bind or Network. If f
// leaves BootstrapExpect of an initial member at zero, it is set to the number of voters.
func Configure(f func(i int, cfg *coord.Config)) Option {
	return func(o *options) { o.configure = append(o.configure, f) }
}
