package fleet

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/strata-coord/strata/coord/internal/membership"
	"github.com/strata-coord/strata/internal/peernet"
)

// BootstrapDelay is how long the conditions for a bootstrap must hold before an instance proposes
// one. The instances of an existing cluster contact the seeds more often than that.
const BootstrapDelay = 3 * time.Second

// bootstrapState tracks whether an instance that knows no cluster may bootstrap one.
type bootstrapState struct {
	// eligibleSince is when the conditions began to hold, or zero. Owned by exchange.run.
	eligibleSince time.Time

	mu sync.Mutex // guards the fields below
	// cleared is set if the latest check found no reason to reject another seed's proposal.
	cleared bool
	// reason describes what the bootstrap is waiting for, if anything.
	reason string
	// evidence describes a cluster of plain members found at a seed address. It is never reset.
	evidence error
}

// vetoed reports whether this instance rejects bootstrap proposals.
func (f *bootstrapState) vetoed() bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return !f.cleared
}

// waitingFor describes what the bootstrap is waiting for. It returns "" if that is unknown.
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

// tryBootstrap proposes the first voters if this instance is a seed, a bootstrap is safe, and the
// seeds before it have had their turn. See Acceptor for why concurrent proposals yield one
// cluster.
func (e *exchange) tryBootstrap(ctx context.Context) {
	f := &e.bootstrap
	set := e.instance.seeds.resolve(ctx)
	seeds, hosts := e.probeSeeds(ctx, set)
	if e.instance.dir.State().Cluster != "" || e.instance.handover.stopping() {
		return
	}
	total := max(len(e.cfg.Join), len(seeds), e.cfg.BootstrapExpect)
	if e.cfg.BootstrapExpect > 0 { // otherwise each name is one host, which may be multihomed
		total = max(total, hosts)
	}
	majority := total/2 + 1
	if !e.checkBootstrap(set, majority-len(seeds)) {
		f.eligibleSince = time.Time{}
		return
	}
	if f.eligibleSince.IsZero() {
		f.eligibleSince = time.Now()
	}
	turn := slices.Index(slices.Sorted(maps.Keys(seeds)), e.instance.name)
	delay := BootstrapDelay + time.Duration(turn)*time.Second
	if _, port, _ := net.SplitHostPort(e.cfg.Bind); port == "0" && len(e.cfg.Join) == 0 {
		delay = 0 // no existing cluster knows this address
	}
	if turn < 0 || time.Since(f.eligibleSince) < delay {
		return
	}
	if err := e.propose(ctx, seeds, majority); err != nil {
		e.instance.log.Info("cluster bootstrap failed; retrying", "err", err)
	}
}

// checkBootstrap reports whether the conditions for a bootstrap hold, and records the reason if
// they do not. missing is the number of additional seeds needed for a majority.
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
		reason = fmt.Sprintf("not bootstrapping a cluster, because one may already exist: %v; "+
			"check Config.Join and its DNS records", veto)
		if f.cleared || f.reason == "" {
			e.instance.log.Warn("cluster bootstrap is blocked", "err", veto)
		}
	case missing > 0:
		reason = fmt.Sprintf("waiting for %d more of the instances at %v: bootstrapping requires "+
			"a majority of them", missing, e.cfg.Join)
	}
	f.cleared, f.reason = veto == nil, reason
	return reason == ""
}

// seed is an instance that responded at an address of Config.Join.
type seed struct {
	Status
	at string
}

// probeSeeds returns the seeds that respond and are not stopping, by name, and the number of
// distinct hosts in set. If Config.Join is empty, this instance is the only seed.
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

// probePlainMember records evidence of a cluster if the member at addr belongs to one.
func (e *exchange) probePlainMember(ctx context.Context, addr string) {
	// After an error, the next round retries.
	name, inCluster, err := membership.Probe(ctx, e.instance.dialer, e.instance.name, addr)
	if err == nil && inCluster {
		e.bootstrap.mu.Lock()
		defer e.bootstrap.mu.Unlock()
		e.bootstrap.evidence = fmt.Errorf("member %s at %s belongs to a cluster", name, addr)
	}
}
