package main

import (
	"context"
	"net/http"
	"path/filepath"
	"sync/atomic"
	"time"

	"github.com/strata-coord/strata/admin"
	"github.com/strata-coord/strata/coord/discovery"
	"github.com/strata-coord/strata/coord/discovery/discoveryhttp"
	"github.com/strata-coord/strata/tiers"
)

// drainTime bounds how long the end of an agent waits for the cluster.
const drainTime = 2 * time.Second

// services are offered over HTTP, at the admin listener. That is there before the cluster is.
type services struct {
	handler atomic.Pointer[discoveryhttp.Handler] // nil until begin, then constant
}

// registrationStorage returns the storage for HTTP registrations in the directory of a member or an
// agent. Without a directory, nothing is stored.
func (f *front) registrationStorage(dir string) discoveryhttp.Storage {
	if dir == "" {
		return discoveryhttp.Storage{}
	}
	return discoveryhttp.Storage{Dir: filepath.Join(dir, "registrations"), Logger: f.log}
}

// begin offers the services of a cluster.
func (s *services) begin(
	node discoveryhttp.Node, options []discovery.Option, storage discoveryhttp.Storage,
) error {
	// Half of the connections are left for those who don't wait.
	h, err := discoveryhttp.New(discoveryhttp.Config{Node: node,
		MaxWaiting: adminConnections() / 2, Options: options, Storage: storage,
		Operator: operatorAt(node),
		Caller:   func(r *http.Request) string { return callerOf(r).ID }})
	if err != nil {
		return err
	}
	s.handler.Store(h)
	return nil
}

// operatorAt returns the ACL identities of requests that drain instances, set policies or remove
// services. The admin listener admits those only with the role change. Users have no ACL
// identities, so at a member a signed-in user acts as a super user, as for rate limits. Other
// requests, and all requests at an agent, remain subject to ACLs.
func operatorAt(node discoveryhttp.Node) func(*http.Request) []tiers.Identity {
	_, isMember := node.(ownNode)
	return func(r *http.Request) []tiers.Identity {
		if isMember && admin.SignedIn(r) {
			return []tiers.Identity{{Scheme: "super"}}
		}
		return nil
	}
}

// confirm is how this process follows services. What it finds out is in its metrics.
func (f *front) confirm() []discovery.Option {
	if f.shown.confirmEvery == 0 {
		return nil
	}
	check := discovery.TCP("", f.shown.confirmEvery)
	return []discovery.Option{discovery.Confirm(f.names.metrics.Check(check))}
}

// ServeHTTP implements http.Handler.
func (s *services) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if h := s.handler.Load(); h != nil {
		h.ServeHTTP(w, r)
		return
	}
	w.Header().Set("Retry-After", "1")
	http.Error(w, "the cluster was not reached yet: /readyz says why",
		http.StatusServiceUnavailable)
}

// drain has callers go to other instances than those that programs of this host have registered
// here: they end together with this process.
func (s *services) drain(ctx context.Context) {
	if h := s.handler.Load(); h != nil {
		ctx, cancel := context.WithTimeout(ctx, drainTime)
		defer cancel()
		h.Drain(ctx)
	}
}

// end answers those who wait. What was registered stays until it can be renewed elsewhere.
func (s *services) end() {
	if h := s.handler.Load(); h != nil {
		h.Close()
	}
}
