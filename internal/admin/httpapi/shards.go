package httpapi

import (
	"context"
	"errors"
	"net/http"
	"slices"
	"sync/atomic"

	"github.com/strata-coord/strata/coord/shard"
	"github.com/strata-coord/strata/internal/api"
	"github.com/strata-coord/strata/internal/api/httpinput"
	"github.com/strata-coord/strata/internal/api/httpjson"
	"github.com/strata-coord/strata/internal/apptier"
	"github.com/strata-coord/strata/internal/clusterquery"
	"github.com/strata-coord/strata/tiers"
)

// Shards serves /v1/shards. Set Locks before use.
type Shards struct {
	Locks *Locks // provides the member, and finds the groups on an agent
	// Stale reports whether this server has no quorum or lags. Primaries may then have lost their
	// leases, although its replica still lists them. If Stale is nil, the server is never stale.
	Stale func() bool
	tree  atomic.Pointer[apptier.View] // nil before Start

	registry shardRegistry
	health   shardHealth
}

// Connect lets an instance with Role Auto list the groups for other instances.
func (s *Shards) Connect(queries *clusterquery.Service) {
	clusterquery.Handle(queries, kindShards, s.respond)
}

// Start makes the handler read from t.
func (s *Shards) Start(t tiers.Tier) { s.tree.Store(&apptier.View{Tree: t}) }

// ServeHTTP lists the groups, or returns the shard.Status of the group in the parameter path.
func (s *Shards) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	path := r.URL.Query().Get("path")
	if path == "" {
		s.serveList(w, r)
		return
	}
	status, err := s.inspect(r, path)
	if err != nil {
		// Report a missing group as status 400, because clients take 404 to mean that the server
		// lacks this endpoint.
		if errors.Is(err, tiers.ErrNoNode) || errors.Is(err, shard.ErrMismatch) {
			err = httpjson.BadRequest("not a shard group: %w", err)
		}
		httpjson.Error(w, err)
		return
	}
	httpjson.Write(w, struct {
		*shard.Status
		Stale bool `json:"stale,omitempty"` // see api.ShardGroups.Stale
	}{status, s.isStale()})
}

func (s *Shards) isStale() bool { return s.Stale != nil && s.Stale() }

func (s *Shards) serveList(w http.ResponseWriter, r *http.Request) {
	below := r.URL.Query().Get("below")
	if below != "" && !tiers.ValidPath(below) {
		httpjson.Error(w, invalidPath("below", below, "/locks/web"))
		return
	}
	stale := s.isStale()
	list, err := s.list(r, shardQuery{Below: below, Health: httpinput.Bool(r, "health") && !stale})
	if err != nil {
		httpjson.Error(w, httpjson.WithStatus(http.StatusServiceUnavailable, err))
		return
	}
	if below != "" {
		outside := func(path string) bool { return !tiers.AtOrBelow(path, below) }
		list.Groups = slices.DeleteFunc(list.Groups, outside)
		list.Stopped = slices.DeleteFunc(list.Stopped, outside)
		list.Health = slices.DeleteFunc(list.Health, func(h api.ShardHealth) bool { return outside(h.Path) })
	}
	list.Stale = stale
	httpjson.Write(w, list)
}

func (s *Shards) inspect(r *http.Request, path string) (*shard.Status, error) {
	tree := s.tree.Load()
	if tree == nil {
		return nil, errNoCluster
	}
	if !tiers.ValidPath(path) {
		return nil, &tiers.OpError{Op: "inspect shards at", Path: path, Err: tiers.ErrBadArguments}
	}
	ctx, cancel := context.WithTimeout(r.Context(), surveyTimeout)
	defer cancel()
	view := asCaller(r, tree)
	// Hide the shard group as /v1/locks hides a lock.
	visibility, err := checkVisibility(ctx, view.Tier(), []lockStanding{{Path: path}})
	if err != nil {
		return nil, err
	}
	if visibility.hides(path, path) {
		return nil, &tiers.OpError{Op: "inspect shards at", Path: path, Err: tiers.ErrNoAuth}
	}
	return shard.Inspect(ctx, view, path)
}
