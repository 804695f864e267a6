package httpapi

import (
	"net/http"
	"sync/atomic"

	"github.com/strata-coord/strata/coord/config"
	"github.com/strata-coord/strata/coord/config/confighttp"
	"github.com/strata-coord/strata/internal/api/httpjson"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/traffic"
)

// Config serves /v1/config. The zero value is ready to use.
type Config struct {
	node atomic.Pointer[config.Node] // nil before Start
}

// Start begins to serve node. Changes are attributed to the admin user.
func (c *Config) Start(node config.Node) { c.node.Store(&node) }

// ServeHTTP implements http.Handler. Reads and writes have the caller's ACL identities.
func (c *Config) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	node := c.node.Load()
	if node == nil {
		httpjson.Error(w, errNoCluster)
		return
	}
	confighttp.New(confighttp.Config{Node: asCaller(r, *node), Caller: authorTags}).ServeHTTP(w, r)
}

// authorTags returns the tags under which the version history records the changes that r makes.
func authorTags(r *http.Request) []tiers.Identity {
	who := []tiers.Identity{callerOf(r)}
	if tag := traffic.CallerOf(r.Context()).Tag; tag != "" {
		who = append(who, tiers.Tag(tag))
	}
	return who
}
