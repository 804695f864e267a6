package faults

import "math/rand/v2"

// Exchange restarts a member with a different Strata version: usually the newer one, and
// occasionally the older one. [Any] never selects this fault.
type Exchange struct{ Who Who }

func (Exchange) Kind() string { return "exchange" }

func (x Exchange) Inject(c Cluster, r *rand.Rand) (func() error, string) {
	member := x.Who.pick(c, r)
	release := c.Exchange(member, r.IntN(8) == 0)
	c.Stop(member)
	return func() error {
		if c.Running(member) {
			return nil
		}
		return c.Start(member)
	}, member + " for " + release
}

// Raise attempts to raise the cluster's feature level, which fails while any member runs an older
// release. [Any] never selects this fault.
type Raise struct{}

func (Raise) Kind() string { return "raise" }

func (Raise) Inject(c Cluster, _ *rand.Rand) (func() error, string) { return nil, c.Raise() }
