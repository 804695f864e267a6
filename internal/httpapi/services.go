package httpapi

import (
	"context"
	"net/http"
	"sync/atomic"
	"time"

	"github.com/strata-coord/strata/admin"
	"github.com/strata-coord/strata/coord/discovery/discoveryhttp"
	"github.com/strata-coord/strata/internal/httpjson"
	"github.com/strata-coord/strata/tiers"
)

// drainTime limits how long Drain may take to mark this process's service instances as draining.
const drainTime = 2 * time.Second

// Services serves HTTP service discovery. The zero value is ready to use.
type Services struct {
	handler atomic.Pointer[discoveryhttp.Handler] // nil before Start
}

// Start begins to serve HTTP service discovery with c, after overwriting c.Caller and c.Operator.
//
// Draining or removing an instance, and changing a policy, require the admin role "change". Admin
// users have no ACL identities, so on a member, a signed-in user bypasses ACLs for those requests.
// Other requests, and all requests to an agent, remain subject to ACLs.
func (s *Services) Start(c discoveryhttp.Config, isMember bool) error {
	c.Caller = func(r *http.Request) string { return callerOf(r).ID }
	c.Operator = func(r *http.Request) []tiers.Identity {
		if isMember && admin.SignedIn(r) {
			return []tiers.Identity{{Scheme: "super"}}
		}
		return nil
	}
	h, err := discoveryhttp.New(c)
	if err != nil {
		return err
	}
	s.handler.Store(h)
	return nil
}

// ServeHTTP implements http.Handler.
func (s *Services) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if h := s.handler.Load(); h != nil {
		h.ServeHTTP(w, r)
		return
	}
	httpjson.Error(w, errNoCluster)
}

// Drain marks the instances that were registered through this process as draining.
func (s *Services) Drain(ctx context.Context) {
	if h := s.handler.Load(); h != nil {
		ctx, cancel := context.WithTimeout(ctx, drainTime)
		defer cancel()
		h.Drain(ctx)
	}
}

// Stop completes pending long polls. Registrations remain, so that they can be renewed elsewhere.
func (s *Services) Stop() {
	if h := s.handler.Load(); h != nil {
		h.Close()
	}
}
