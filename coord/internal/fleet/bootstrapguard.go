package fleet

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/strata-coord/strata/coord/internal/membership"
	"github.com/strata-coord/strata/internal/peernet"
)

// BootstrapDelay is how long an instance must see no sign of an existing cluster before it proposes
// a new one. An existing cluster contacts the Join addresses more often than that.
const BootstrapDelay = 3 * time.Second

// bootstrapState tracks whether an instance that knows no cluster may bootstrap one.
type bootstrapState struct {
	// eligibleSince is since when it has continuously appeared safe to bootstrap a new cluster, or
	// zero if it does not. Only the goroutine of exchange.run uses it.
	eligibleSince time.Time

	mu sync.Mutex // guards the fields below
	// cleared is set if the latest check found no reason to reject another instance's proposal to
	// bootstrap a cluster.
	cleared bool
	// reason describes what the bootstrap is waiting for, if anything.
	reason string
	// evidence describes a cluster without Role Auto that was found at a Join address, which rules
	// out a bootstrap. It is never reset.
	evidence error
}

// vetoed reports whether this instance rejects bootstrap proposals.
func (f *bootstrapState) vetoed() bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return !f.cleared
}

// waitingFor describes what the bootstrap is waiting for. It returns "" if the instance already
// knows a cluster.
func (e *exchange) waitingFor() string {
	if e.instance.dir.State().Cluster != "" {
		return ""
	}
	e.bootstrap.mu.Lock()
	defer e.bootstrap.mu.Unlock()
	if e.bootstrap.reason == "" {
		return fmt.Sprintf("looking for a cluster at %v, and bootstrapping one if none exists",
			e.cfg.Join)
	}
	return e.bootstrap.reason
}

// tryBootstrap proposes the first voters of a new cluster, if that is safe and this instance is at
// one of the Join addresses. These instances take turns to propose. See Acceptor for why concurrent
// proposals still yield one cluster.
func (e *exchange) tryBootstrap(ctx context.Context) {
	f := &e.bootstrap
	set := e.instance.seeds.resolve(ctx)
	seeds, hosts := e.probeSeeds(ctx, set)
	if e.instance.dir.State().Cluster != "" || e.instance.handover.stopping() {
		return
	}
	majority := e.cfg.seedMajority(len(seeds), hosts)
	if !e.checkBootstrap(set, majority-len(seeds)) {
		f.eligibleSince = time.Time{}
		return
	}
	if f.eligibleSince.IsZero() {
		f.eligibleSince = time.Now()
	}
	turn := slices.Index(slices.Sorted(maps.Keys(seeds)), e.instance.name)
	delay := BootstrapDelay + time.Duration(turn)*time.Second
	if len(e.cfg.Join) == 0 {
		delay = membership.DiscoveryDelay(e.cfg.Bind, delay)
	}
	if turn < 0 || time.Since(f.eligibleSince) < delay {
		return
	}
	if err := e.propose(ctx, seeds, majority); err != nil {
		e.instance.log.Info("cluster bootstrap failed; retrying", "err", err)
	}
}

// seedMajority returns how many seeds must agree to a bootstrap, given how many have responded and
// how many hosts the Join addresses resolve to.
func (c *Config) seedMajority(seeds, hosts int) int {
	total := max(len(c.Join), seeds, c.BootstrapExpect)
	if c.BootstrapExpect > 0 { // otherwise each name is one host, which may be multihomed
		total = max(total, hosts)
	}
	return total/2 + 1
}

// checkBootstrap reports whether it is safe to bootstrap a cluster, and records the reason if it is
// not. missing is how many more instances at the Join addresses must respond to form a majority.
func (e *exchange) checkBootstrap(set seedSet, missing int) bool {
	f := &e.bootstrap
	f.mu.Lock()
	defer f.mu.Unlock()
	veto := errors.Join(f.evidence, set.err)
	if veto == nil && len(e.instance.seeds.names) > 0 && len(set.hosts) < e.cfg.BootstrapExpect {
		veto = fmt.Errorf("%v resolves to %d instances, but BootstrapExpect is %d", e.cfg.Join,
			len(set.hosts), e.cfg.BootstrapExpect)
	}
	reason := ""
	switch {
	case veto != nil:
		reason = fmt.Sprintf("not bootstrapping a cluster, because one may already exist: %v; check Config.Join and its DNS records", veto)
		if f.cleared || f.reason == "" {
			e.instance.log.Warn("cluster bootstrap is blocked", "err", veto)
		}
	case missing > 0:
		reason = fmt.Sprintf("waiting for %d more of the instances at %v: bootstrapping requires a majority of them", missing, e.cfg.Join)
	}
	f.cleared, f.reason = veto == nil, reason
	return reason == ""
}

// seed is an instance that responded at an address of Config.Join.
type seed struct {
	Status
	at string
}

// probeSeeds contacts the Join addresses. It returns the instances that respond and are not
// stopping, by name, and the number of distinct hosts among the addresses. If Config.Join is empty,
// it returns only this instance.
func (e *exchange) probeSeeds(ctx context.Context, set seedSet) (map[string]seed, int) {
	if len(e.cfg.Join) == 0 {
		me := e.status()
		return map[string]seed{me.Name: {me, me.Address}}, 1
	}
	var mu sync.Mutex
	found, names := make(map[string]seed), make(map[string]string)
	forEachAddress(ctx, set.addrs, func(addr string) {
		x, err := e.exchangeWith(ctx, addr)
		var remote *peernet.RemoteError
		if errors.As(err, &remote) && remote.Code == peernet.CodeUnknownMethod {
			e.probePlainMember(ctx, addr)
		}
		if err == nil && (!x.Leaves || x.Votes) {
			mu.Lock()
			defer mu.Unlock()
			found[x.Name], names[addr] = seed{x, addr}, x.Name
		}
	})
	hosts := make(map[string]bool)
	for _, addr := range set.hosts {
		hosts[cmp.Or(names[addr], addr)] = true
	}
	return found, len(hosts)
}

// probePlainMember checks whether a member without Role Auto runs at addr. If it belongs to a
// cluster, that is recorded as a reason not to bootstrap.
func (e *exchange) probePlainMember(ctx context.Context, addr string) {
	// Ignore an error, because the next bootstrap attempt probes the address again.
	name, inCluster, err := membership.Probe(ctx, e.instance.dialer, e.instance.name, addr)
	if err == nil && inCluster {
		e.bootstrap.mu.Lock()
		defer e.bootstrap.mu.Unlock()
		e.bootstrap.evidence = fmt.Errorf("member %s at %s belongs to a cluster", name, addr)
	}
}
