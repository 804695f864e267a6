package discoveryprom

import (
	"slices"
	"sync"

	"github.com/strata-coord/strata/coord/discovery"
	"github.com/strata-coord/strata/coord/discovery/catalog"
)

// The service labels of the totals of protected services. Failing services are separate, so that an
// alert on a label without passing instances fires even while other services are healthy.
const (
	protectedLabel = "(protected)"
	failingLabel   = "(protected, failing)"
)

// SetProtectedServices adds the services and instances that the catalog of [Metrics.SetServices]
// may not read. The given catalog must be able to read them; see [catalog.Config.Node].
//
// Metrics are usually public, so only totals are exported, without names. Their service label is
// "(protected, failing)" for the services that have instances but no passing one, and "(protected)"
// for the others. The protected instances of a world-readable service are included only while none
// of its other instances is passing.
func (m *Metrics) SetProtectedServices(services *catalog.Catalog) {
	m.protected.Store(&protectedSource{services: services})
}

// protectedSource computes the totals of protected services.
type protectedSource struct {
	services *catalog.Catalog

	mu sync.Mutex
	// changes is the sum of all increases of the watchers' counts, so it does not fall when a
	// service is deleted. counted holds the counts at the previous scrape. Both are guarded by mu.
	changes uint64
	counted map[*discovery.Watcher]uint64
}

// summarize adds to all the instances that are missing from the watchers in public.
func (p *protectedSource) summarize(all map[string]*summary, public map[string]*discovery.Watcher) {
	listing := p.services.Known()
	if listing == nil {
		return
	}
	// A service that is visibly healthy is not worth a second watcher.
	names := slices.Clone(listing.Names[:min(len(listing.Names), maxServices)])
	names = slices.DeleteFunc(names, func(name string) bool {
		return public[name] != nil && hasPassing(public[name].Set())
	})
	watchers := load(p.services, names)
	p.mu.Lock()
	defer p.mu.Unlock()
	counted := make(map[*discovery.Watcher]uint64, len(watchers))
	for name, w := range watchers {
		set := w.Set()
		hidden := slices.Collect(set.All())
		if visible := public[name]; visible != nil {
			hidden = slices.DeleteFunc(hidden, func(i *discovery.Instance) bool {
				return visible.Set().Get(i.ID) != nil
			})
			if len(hidden) == 0 {
				continue
			}
		}
		label := protectedLabel
		if set.Len() > 0 && !hasPassing(set) {
			label = failingLabel
		}
		summaryOf(all, label).add(w, hidden)
		counted[w] = w.Count()
		p.changes += counted[w] - p.counted[w]
	}
	p.counted = counted
	if len(counted) > 0 {
		summaryOf(all, protectedLabel).changes += p.changes
	}
}

func hasPassing(s *discovery.Set) bool {
	for i := range s.Ready() {
		if i.State == discovery.Passing {
			return true
		}
	}
	return false
}
