package httpapi

import (
	"context"
	"net/http"
	"sync/atomic"

	"github.com/strata-coord/strata/coord/config"
	"github.com/strata-coord/strata/coord/config/confighttp"
	"github.com/strata-coord/strata/internal/api/httpjson"
	"github.com/strata-coord/strata/internal/api/longpoll"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/traffic"
)

// Config serves /v1/config. The zero value is ready to use.
type Config struct {
	backend atomic.Pointer[configBackend] // nil before Start
}

type configBackend struct {
	node    config.Node
	running context.Context
}

// Start begins to serve node. Changes are attributed to the admin user. Long polls fail once
// running is done.
func (c *Config) Start(running context.Context, node config.Node) {
	c.backend.Store(&configBackend{node, running})
}

// ServeHTTP implements http.Handler. Reads and writes have the caller's ACL identities.
func (c *Config) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	b := c.backend.Load()
	if b == nil {
		httpjson.Error(w, errNoCluster)
		return
	}
	if err := checkMetadataAccess(r); err != nil {
		httpjson.Error(w, err)
		return
	}
	if longpoll.Requested(r) {
		ctx, cancel := context.WithCancelCause(r.Context())
		defer cancel(nil)
		defer context.AfterFunc(b.running, func() { cancel(longpoll.ErrStopping) })()
		r = r.WithContext(ctx)
	}
	confighttp.New(confighttp.Config{Node: asCaller(r, b.node), Caller: authorTags}).ServeHTTP(w, r)
}

// authorTags returns the tags under which the version history records the changes that r makes.
func authorTags(r *http.Request) []tiers.Identity {
	who := []tiers.Identity{callerOf(r)}
	if tag := traffic.CallerOf(r.Context()).Tag; tag != "" {
		who = append(who, tiers.Tag(tag))
	}
	return who
}
