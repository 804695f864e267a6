package httpapi

import (
	"net/http"
	"sync/atomic"

	"github.com/strata-coord/strata/coord/config"
	"github.com/strata-coord/strata/coord/config/confighttp"
	"github.com/strata-coord/strata/internal/httpjson"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/traffic"
)

// Config serves /v1/config. The zero value is ready to use.
type Config struct {
	handler atomic.Pointer[confighttp.Handler] // nil before Start
}

// Start begins to serve node. Changes are attributed to the admin user.
func (c *Config) Start(node config.Node) {
	c.handler.Store(confighttp.New(confighttp.Config{Node: node,
		Caller: func(r *http.Request) []tiers.Identity {
			who := []tiers.Identity{callerOf(r)}
			if tag := traffic.CallerOf(r.Context()).Tag; tag != "" {
				who = append(who, tiers.Tag(tag))
			}
			return who
		}}))
}

// ServeHTTP implements http.Handler.
func (c *Config) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if h := c.handler.Load(); h != nil {
		h.ServeHTTP(w, r)
		return
	}
	httpjson.Error(w, errNoCluster)
}
