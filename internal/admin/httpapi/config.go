package httpapi

import (
	"context"
	"fmt"
	"net/http"
	"sync"
	"sync/atomic"

	"github.com/strata-coord/strata/coord/config"
	"github.com/strata-coord/strata/internal/api/httpjson"
	"github.com/strata-coord/strata/internal/api/longpoll"
	"github.com/strata-coord/strata/internal/recipe/confighttp"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/traffic"
)

// Config serves /v1/config. The zero value is ready to use.
type Config struct {
	// Routes is confighttp.Config.Routes. Set it before Start.
	Routes func() []string

	backend atomic.Pointer[configBackend] // nil before Start
}

type configBackend struct {
	node    config.Node
	routes  func() []string
	running context.Context

	mu       sync.Mutex
	handlers map[string]*confighttp.Handler // by ACL identities; guarded by mu
}

// maxConfigHandlers limits configBackend.handlers, which outlive the users that they were made for.
const maxConfigHandlers = 4096

// handlerFor returns the handler for the ACL identities of r. Long polls share reads only within
// one handler.
func (b *configBackend) handlerFor(r *http.Request) *confighttp.Handler {
	var key []byte // unlike permissionKey, it distinguishes super users, whom the history names
	for _, id := range identitiesOf(r) {
		key = fmt.Appendf(key, "%q%q", id.Scheme, id.ID)
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	h := b.handlers[string(key)]
	if h == nil {
		if b.handlers == nil || len(b.handlers) >= maxConfigHandlers {
			b.handlers = make(map[string]*confighttp.Handler)
		}
		h = confighttp.New(confighttp.Config{
			Node: asCaller(r, b.node), Caller: authorTags, Routes: b.routes,
		})
		b.handlers[string(key)] = h
	}
	return h
}

// Start begins to serve node. Changes are attributed to the admin user. Long polls fail once
// running is done.
func (c *Config) Start(running context.Context, node config.Node) {
	c.backend.Store(&configBackend{node: node, routes: c.Routes, running: running})
}

// Endpoint returns a handler that calls serve with the confighttp.Handler for the caller's ACL
// identities.
func (c *Config) Endpoint(
	serve func(*confighttp.Handler, http.ResponseWriter, *http.Request),
) http.HandlerFunc {
	return httpjson.Handler(func(w http.ResponseWriter, r *http.Request) error {
		b := c.backend.Load()
		if b == nil {
			return errNoCluster
		}
		if err := checkMetadataAccess(r); err != nil {
			return err
		}
		if longpoll.Requested(r) {
			ctx, cancel := context.WithCancelCause(r.Context())
			defer cancel(nil)
			defer context.AfterFunc(b.running, func() { cancel(longpoll.ErrStopping) })()
			r = r.WithContext(ctx)
		}
		serve(b.handlerFor(r), w, r)
		return nil
	})
}

// authorTags returns the tags under which the version history records the changes that r makes.
func authorTags(r *http.Request) []tiers.Identity {
	who := []tiers.Identity{authorOf(r)}
	if tag := traffic.CallerOf(r.Context()).Tag; tag != "" {
		who = append(who, tiers.Tag(tag))
	}
	return who
}
