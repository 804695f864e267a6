package fleet

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"

	"github.com/strata-coord/strata/coord/internal/membership"
	"github.com/strata-coord/strata/internal/peernet"
)

// joinSurvey is the result of contacting every Join address once.
//
// A new cluster requires a response from every host in Join. A majority is not enough: after a
// scale-up during an outage, empty instances can outnumber those that have the data.
//
// A host can have several addresses. Those that respond are recognized as aliases by the instance's
// name. But an instance may listen on only one of them, so an address of a DNS name may stay silent
// in two cases:
//
//   - The name responds only in the other IP family, so its instances do not listen in this one.
//   - The name responds in both families, and it may be the address of an instance that responds
//     only in the other. Each such instance accounts for one silent address.
//
// For example, a name has three IPv4 and six IPv6 addresses, and its instances listen on IPv4.
// Three responses account for all nine addresses. Two leave one host missing. Any other silent
// address counts as a host, because the second address of a multihomed host cannot be told from an
// instance that is down.
type joinSurvey struct {
	set seedSet

	seeds      map[string]seed   // the instances that responded, by name
	responders map[string]string // the name of the instance or plain member at each address
	failures   map[string]error  // why each other address did not respond
	cluster    error             // describes a responder that belongs to a cluster, if any
}

// seed is an instance that responded at an address of Config.Join.
type seed struct {
	Status
	at string
}

var errSeedStopping = errors.New("the instance is stopping")

// surveyJoin contacts the Join addresses. If Config.Join is empty, this instance is the only seed.
func (e *exchange) surveyJoin(ctx context.Context) *joinSurvey {
	s := &joinSurvey{
		set: e.instance.seeds.resolve(ctx), seeds: make(map[string]seed),
		responders: make(map[string]string), failures: make(map[string]error),
	}
	addrs := s.set.addrs
	if len(e.cfg.Join) == 0 {
		addrs = []string{e.cfg.Host.Address()}
	}

	var mu sync.Mutex
	forEachAddress(ctx, addrs, func(addr string) {
		x, err := e.statusAt(ctx, addr)
		name, inCluster := x.Name, x.Cluster != ""
		remote, ok := errors.AsType[*peernet.RemoteError](err)
		isPlainMember := ok && remote.Code == peernet.CodeUnknownMethod
		if isPlainMember {
			name, inCluster, err = membership.Probe(ctx, e.instance.dialer, e.instance.name, addr)
		}
		if x.Leaves && !x.Votes {
			err = errSeedStopping
		}

		mu.Lock()
		defer mu.Unlock()
		if peernet.IsNoMembers(err) { // this instance can still be its agent
			s.cluster = fmt.Errorf("the member at %s already belongs to a cluster, and accepts no other member", addr)
		}
		if err != nil {
			s.failures[addr] = err
			return
		}
		s.responders[addr] = name
		if inCluster {
			s.cluster = fmt.Errorf("%s at %s already belongs to a cluster", name, addr)
		}
		if !isPlainMember {
			s.seeds[name] = seed{x, addr}
		}
	})
	return s
}

// statusAt returns the status of the instance at addr. It does not dial this instance's own
// address, which may be unreachable from behind a NAT.
func (e *exchange) statusAt(ctx context.Context, addr string) (Status, error) {
	if addr == e.cfg.Host.Address() {
		return e.status(), nil
	}
	return e.exchangeWith(ctx, addr)
}

// check returns an error unless every host in Join has responded, and they are at least as many as
// bootstrapExpect.
func (s *joinSurvey) check(bootstrapExpect int) error {
	if s.set.err != nil {
		return fmt.Errorf("every name in Config.Join must resolve, because it may belong to an existing cluster: %w", s.set.err)
	}

	var missing []string
	var cause error
	for _, entry := range s.set.entries {
		for _, addr := range s.missingAddresses(entry) {
			if cause == nil {
				cause = s.failures[addr]
			}
			if entry.name != "" {
				addr += " (" + entry.name + ")"
			}
			missing = append(missing, addr)
		}
	}
	if len(missing) > 0 {
		list := strings.Join(missing[:min(len(missing), maxMissing)], ", ")
		if len(missing) > maxMissing {
			list += fmt.Sprintf(" and %d more", len(missing)-maxMissing)
		}
		return fmt.Errorf("no response from Join address %s, which may belong to an existing cluster: start an instance there, or remove the address from Config.Join or its DNS name: %w", list, cause)
	}

	if hosts, _ := s.count(slices.Collect(maps.Keys(s.responders))); hosts < bootstrapExpect {
		return fmt.Errorf("the Join addresses %v belong to only %d of the %d instances that BootstrapExpect requires: start more instances, or check Config.Join and its DNS records", s.set.addrs, hosts, bootstrapExpect)
	}
	return nil
}

// missingAddresses returns the silent addresses of an entry, unless they may all be aliases of the
// hosts that have responded.
func (s *joinSurvey) missingAddresses(entry joinEntry) (missing []string) {
	hosts, _ := s.count(entry.addrs)
	isIPv4 := func(addr string) bool { return !strings.HasPrefix(addr, "[") }
	for _, wantIPv4 := range []bool{true, false} {
		family := slices.DeleteFunc(slices.Clone(entry.addrs),
			func(addr string) bool { return isIPv4(addr) != wantIPv4 })
		responding, silent := s.count(family)
		if hosts > 0 && responding == 0 {
			continue
		}
		// If both families lack a host, the shorter list is the one on which the instances listen.
		if responding+len(silent) > hosts && (missing == nil || len(silent) < len(missing)) {
			missing = silent
		}
	}
	return missing
}

// count returns how many distinct hosts have responded at addrs, and the addresses that have not.
func (s *joinSurvey) count(addrs []string) (hosts int, silent []string) {
	names := make(map[string]bool)
	for _, addr := range addrs {
		if name, ok := s.responders[addr]; ok {
			names[name] = true
		} else {
			silent = append(silent, addr)
		}
	}
	return len(names), silent
}
