package httpapi

import (
	"context"
	"errors"
	"fmt"
	"math"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/strata-coord/strata/coord/lock"
	"github.com/strata-coord/strata/coord/shard"
	"github.com/strata-coord/strata/internal/api"
	"github.com/strata-coord/strata/internal/api/httpjson"
	"github.com/strata-coord/strata/tiers"
)

// coordinatorSuffix ends the path of the lock that a running shard group's coordinator holds.
const coordinatorSuffix = "/shard-coordinator"

// Shards serves /v1/shards. Set Locks before use.
type Shards struct {
	Locks *Locks                   // finds the groups
	tree  atomic.Pointer[bareTree] // nil before Start
}

// bareTree is a tiers.Provider for a fixed tier.
type bareTree struct{ tier tiers.Tier }

func (b *bareTree) Tier() tiers.Tier { return b.tier }

// Start makes the handler read from t.
func (s *Shards) Start(t tiers.Tier) { s.tree.Store(&bareTree{t}) }

// ServeHTTP lists the groups, or returns the shard.Status of the group in the parameter path.
func (s *Shards) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	var response any
	var err error
	if path := r.URL.Query().Get("path"); path != "" {
		response, err = s.inspect(r, path)
	} else {
		response, err = s.list(r)
	}
	if err != nil {
		// Report a missing group as status 400, because clients take 404 to mean that the server
		// lacks this endpoint.
		if errors.Is(err, tiers.ErrNoNode) || errors.Is(err, shard.ErrMismatch) {
			err = httpjson.WithStatus(http.StatusBadRequest, fmt.Errorf("not a shard group: %w", err))
		}
		httpjson.Error(w, err)
		return
	}
	httpjson.Write(w, response)
}

func (s *Shards) list(r *http.Request) (*api.ShardGroups, error) {
	all, err := s.Locks.search(r, lockQuery{Like: coordinatorSuffix, Limit: math.MaxInt32})
	if err != nil {
		return nil, httpjson.WithStatus(http.StatusServiceUnavailable, err)
	}
	groups := []string{}
	for i := range all.Locks {
		if path, ok := strings.CutSuffix(all.Locks[i].Path, coordinatorSuffix); ok {
			groups = append(groups, path)
		}
	}
	slices.Sort(groups)

	list := &api.ShardGroups{Groups: groups, Hidden: all.Hidden}
	if all.Note != "" {
		list.Note = "This server cannot search every path. A member that has a quorum lists all groups."
	}
	return list, nil
}

func (s *Shards) inspect(r *http.Request, path string) (*shard.Status, error) {
	tree := s.tree.Load()
	if tree == nil {
		return nil, httpjson.WithStatus(http.StatusServiceUnavailable, errNoCluster)
	}
	if !tiers.ValidPath(path) {
		return nil, &tiers.OpError{Op: "inspect shards at", Path: path, Err: tiers.ErrBadArguments}
	}
	ctx, cancel := context.WithTimeout(r.Context(), surveyTimeout)
	defer cancel()
	view := asCaller(r, tree)
	// Hide the shard group if ACLs deny reading one of its ancestors, as /v1/locks does for locks.
	_, hidden, err := filterReadableLocks(ctx, view.Tier(), []lock.Standing{{Path: path}})
	if err != nil {
		return nil, err
	}
	if hidden > 0 {
		return nil, &tiers.OpError{Op: "inspect shards at", Path: path, Err: tiers.ErrNoAuth}
	}
	return shard.Inspect(ctx, view, path)
}
