package discoveryhttp

import (
	"sync"

	"github.com/strata-coord/strata/coord/discovery"
)

// maxPinned limits the services that long polls and streams keep in use in the Handler's directory,
// so that other requests can always evict one.
const maxPinned = maxServices * 3 / 4

// awaitedServices assigns a directory to each service that has long polls or streams. Beyond
// maxPinned, a service gets a directory of its own, which closes with its last request. The limit of
// waiting requests therefore bounds these watchers, and none of them is idle.
type awaitedServices struct {
	shared *discovery.Directory
	newOwn func() *discovery.Directory

	mu     sync.Mutex
	byName map[string]*awaitedService // guarded by mu
}

type awaitedService struct {
	directory *discovery.Directory
	requests  int // guarded by awaitedServices.mu
}

// use returns the directory for a service, which remains open until release is called.
func (a *awaitedServices) use(name string) (_ *discovery.Directory, release func()) {
	a.mu.Lock()
	defer a.mu.Unlock()
	s := a.byName[name]
	if s == nil {
		s = &awaitedService{directory: a.shared}
		if len(a.byName) >= maxPinned {
			s.directory = a.newOwn()
		}
		a.byName[name] = s
	}
	s.requests++

	return s.directory, func() {
		a.mu.Lock()
		s.requests--
		last := s.requests == 0
		if last {
			delete(a.byName, name)
		}
		a.mu.Unlock()
		if last && s.directory != a.shared {
			s.directory.Close()
		}
	}
}
