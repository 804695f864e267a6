package httpapi

import (
	"context"
	"maps"
	"net/http"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/strata-coord/strata/coord/discovery/discoveryhttp"
	"github.com/strata-coord/strata/internal/api/httpjson"
	"github.com/strata-coord/strata/internal/apptier"
	"github.com/strata-coord/strata/internal/auth/identity"
	"github.com/strata-coord/strata/session"
	"github.com/strata-coord/strata/tiers"
)

// drainTime limits how long Drain may take to mark this process's service instances as draining.
const drainTime = 2 * time.Second

// Services serves HTTP service discovery. The zero value is ready to use.
//
// A discoveryhttp.Handler watches services and maintains registrations in the background, with
// fixed ACL identities. Services therefore runs one for the callers without identities, and one for
// each set of permissions that an admin user has used.
type Services struct {
	mu       sync.Mutex
	cfg      discoveryhttp.Config              // guarded by mu
	handlers map[string]*discoveryhttp.Handler // by permissionKey; nil before Start; guarded by mu
	stopped  bool                              // guarded by mu
}

// Start begins to serve HTTP service discovery with c, after overwriting c.Caller and c.Operator.
// It restores the stored registrations of callers without identities, and those of the given users.
func (s *Services) Start(c discoveryhttp.Config, users [][]tiers.Identity) error {
	c.Caller = func(r *http.Request) string { return authorOf(r).ID }
	c.Operator = identitiesOf
	s.mu.Lock()
	s.cfg, s.handlers = c, make(map[string]*discoveryhttp.Handler)
	s.mu.Unlock()
	_, err := s.handlerFor(nil)
	for _, ids := range users {
		if _, missing := os.Stat(storageDir(&c, ids)); missing == nil && err == nil {
			_, err = s.handlerFor(ids)
		}
	}
	return err
}

// storageDir returns the directory for the registrations that are made with the given identities.
// It is empty if registrations are not stored.
func storageDir(c *discoveryhttp.Config, ids []tiers.Identity) string {
	if c.Storage.Dir == "" || len(ids) == 0 {
		return c.Storage.Dir
	}
	return c.Storage.Dir + "-" + permissionKey(ids)
}

// handlerFor returns the handler for a caller's identities, and starts it if necessary.
func (s *Services) handlerFor(ids []tiers.Identity) (*discoveryhttp.Handler, error) {
	key := permissionKey(ids)
	s.mu.Lock()
	defer s.mu.Unlock()
	switch h := s.handlers[key]; {
	case h != nil:
		return h, nil
	case s.handlers == nil, s.stopped:
		return nil, errNoCluster
	}
	if tiers.IsSuper(ids) { // super users share the handler, so omit this one's certificate
		ids = []tiers.Identity{identity.Super()}
	}
	c := s.cfg
	if len(ids) > 0 {
		c.Node = identifiedNode{apptier.As(c.Node, ids...), c.Node}
		c.Storage.Dir = storageDir(&s.cfg, ids)
	}
	h, err := discoveryhttp.New(c)
	if err == nil {
		s.handlers[key] = h
	}
	return h, err
}

// identifiedNode is a node whose requests have additional ACL identities.
type identifiedNode struct {
	apptier.View
	sessions discoveryhttp.Node
}

// NewSession implements discoveryhttp.Node.
func (n identifiedNode) NewSession(ctx context.Context, timeout time.Duration) (*session.Session, error) {
	return n.sessions.NewSession(ctx, timeout)
}

// ServeHTTP passes r to the discoveryhttp.Handler for the caller's ACL identities.
func (s *Services) ServeHTTP(w http.ResponseWriter, r *http.Request) { s.serve(w, r, identitiesOf(r)) }

// ServeDrain begins or ends a drain. It uses the handler for callers without identities, so that
// during a partition, an operator drains the last known instances that applications see. The
// request gets its identities from discoveryhttp.Config.Operator.
func (s *Services) ServeDrain(w http.ResponseWriter, r *http.Request) { s.serve(w, r, nil) }

func (s *Services) serve(w http.ResponseWriter, r *http.Request, ids []tiers.Identity) {
	h, err := s.handlerFor(ids)
	if err != nil {
		httpjson.Error(w, err)
		return
	}
	h.ServeHTTP(w, r)
}

func (s *Services) running() []*discoveryhttp.Handler {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Collect(maps.Values(s.handlers))
}

// Drain marks the instances that were registered through this process as draining.
func (s *Services) Drain(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, drainTime)
	defer cancel()
	for _, h := range s.running() {
		h.Drain(ctx)
	}
}

// Stop completes pending long polls. Registrations remain, so that they can be renewed elsewhere.
func (s *Services) Stop() {
	s.mu.Lock()
	s.stopped = true
	s.mu.Unlock()
	var closing sync.WaitGroup // each handler can wait for the disk
	for _, h := range s.running() {
		closing.Go(h.Close)
	}
	closing.Wait()
}
