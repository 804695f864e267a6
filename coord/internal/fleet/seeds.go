package fleet

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/strata-coord/strata/internal/resolver"
)

const (
	// seedLookupWait is how long callers wait for the lookups of the names in Config.Join. They then
	// use the previous result, so that a slow name does not delay contact with the other addresses.
	seedLookupWait = 250 * time.Millisecond
	// seedRetention is how long an address resolved from Config.Join stays in use after DNS
	// responses stop listing it.
	seedRetention = time.Minute
)

// seedResolver expands the entries of Config.Join to the addresses that DNS has recently listed.
type seedResolver struct {
	resolver *resolver.Resolver
	literals []string // entries that are IP addresses
	names    []*seedName

	mu sync.Mutex // guards the mutable fields of names
}

// seedName is an entry of Config.Join that needs a DNS lookup.
type seedName struct {
	host, port string
	seen       map[string]time.Time // when each address was last listed
}

// seedSet is the resolved form of Config.Join.
type seedSet struct {
	entries []joinEntry
	addrs   []string // those of all entries; sorted and distinct
	// err is non-nil if a name did not resolve. Its previous addresses are still included.
	err error
}

// joinEntry is an entry of Config.Join with the addresses that it stands for.
type joinEntry struct {
	name  string   // empty if the entry is an IP address
	addrs []string // sorted
}

func newSeedResolver(cfg *Config) *seedResolver {
	r := &seedResolver{resolver: cfg.Resolver}
	for _, addr := range cfg.Join {
		host, port, _ := net.SplitHostPort(addr) // validated by the caller
		if net.ParseIP(host) != nil {
			r.literals = append(r.literals, addr)
			continue
		}
		r.names = append(r.names, &seedName{host, port, make(map[string]time.Time)})
	}
	return r
}

// record adds the result of the name's last lookup to seen, or returns its error.
func (n *seedName) record(s resolver.State) error {
	if s.Err != nil {
		return s.Err
	} else if len(s.IPs) == 0 { // the resolver is closed or full
		return errors.New("the lookup has not started")
	}
	for _, ip := range s.IPs {
		n.seen[net.JoinHostPort(ip, n.port)] = s.Finished
	}
	maps.DeleteFunc(n.seen, func(_ string, listed time.Time) bool {
		return s.Finished.Sub(listed) > seedRetention
	})
	return nil
}

// resolve looks up all names in Config.Join and returns their addresses. It blocks for at most
// seedLookupWait.
func (r *seedResolver) resolve(ctx context.Context) seedSet {
	ctx, cancel := context.WithTimeout(ctx, seedLookupWait)
	defer cancel()

	// Start all lookups before waiting for any, so that their delays overlap.
	var lookups []<-chan struct{}
	for _, name := range r.names {
		if done := r.resolver.Refresh(name.host, 0).Done; done != nil {
			lookups = append(lookups, done)
		}
	}
	for _, done := range lookups {
		select {
		case <-done:
		case <-ctx.Done():
		}
	}

	r.mu.Lock()
	defer r.mu.Unlock()
	var set seedSet
	for _, addr := range r.literals {
		set.entries = append(set.entries, joinEntry{addrs: []string{addr}})
	}
	for _, name := range r.names {
		if err := name.record(r.resolver.Peek(name.host)); err != nil {
			set.err = errors.Join(set.err, fmt.Errorf("resolve %s: %w", name.host, err))
		}
		set.entries = append(set.entries, joinEntry{name.host, slices.Sorted(maps.Keys(name.seen))})
	}
	for _, entry := range set.entries {
		set.addrs = append(set.addrs, entry.addrs...)
	}
	set.addrs = sortedUnion(set.addrs)
	return set
}

// sortedUnion returns a new sorted slice with the distinct elements of lists.
func sortedUnion(lists ...[]string) []string {
	all := slices.Concat(lists...)
	slices.Sort(all)
	return slices.Compact(all)
}
