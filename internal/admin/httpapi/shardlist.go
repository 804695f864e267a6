package httpapi

import (
	"cmp"
	"context"
	"errors"
	"math"
	"net/http"
	"slices"
	"strings"

	"github.com/strata-coord/strata/internal/api"
	"github.com/strata-coord/strata/internal/auth/identity"
	"github.com/strata-coord/strata/internal/clusterquery"
	"github.com/strata-coord/strata/tiers"
)

// An instance with Role Auto asks a voter for the groups, as it does for locks.
const kindShards clusterquery.Kind[shardQuery, shardReply] = "shard-groups"

const incompleteGroups = "This server cannot search every path. A member that has a quorum lists all groups."

type shardQuery struct {
	Health bool `json:"health,omitempty"` // fill api.ShardGroups.Health
	// Below is the subtree that the caller has named, or empty. The reply may include other groups.
	Below string `json:"below,omitempty"`
}

type shardReply struct {
	List  api.ShardGroups `json:"list"`
	Error string          `json:"error,omitempty"` // see lockReply.Error
}

// list returns the groups that the caller of r may read.
func (s *Shards) list(r *http.Request, q shardQuery) (api.ShardGroups, error) {
	if reply, ok := askVoter(s.Locks, r, kindShards, q); ok && reply.Error != "" {
		return api.ShardGroups{}, errors.New(reply.Error)
	} else if ok {
		return reply.List, nil
	}
	list, err := s.listAtMember(r.Context(), identitiesOf(r), q)
	if errors.Is(err, errNotMember) {
		return s.listAtAgent(r, q)
	}
	return list, err
}

// respond serves kindShards.
func (s *Shards) respond(
	ctx context.Context, caller []tiers.Identity, q shardQuery,
) (shardReply, error) {
	if d := s.Locks.Sessions.directory(); d == nil {
		return shardReply{}, errNotMember
	} else if err := d.Err(); err != nil {
		return shardReply{}, err // another voter can reply
	}
	list, err := s.listAtMember(ctx, caller, q)
	if err != nil {
		return shardReply{Error: err.Error()}, nil
	}
	return shardReply{List: list}, nil
}

func (s *Shards) listAtMember(
	ctx context.Context, caller []tiers.Identity, q shardQuery,
) (api.ShardGroups, error) {
	groups, tree, err := s.memberGroups(ctx)
	if err != nil {
		return api.ShardGroups{}, err
	}
	list, err := listReadableGroups(ctx, tiers.As(tree, caller...), groups, q.Below)
	if err == nil && q.Health {
		// All callers share the summaries, so they cover the hidden groups too.
		list.Health = s.health.summarize(ctx, tiers.As(tree, identity.Super()), groups, list.Groups)
	}
	return list, err
}

// listReadableGroups lists the groups whose routing table and election t may read; see
// lockVisibility.
func listReadableGroups(
	ctx context.Context, t tiers.Tier, groups []shardGroup, named string,
) (api.ShardGroups, error) {
	ctx, cancel := context.WithTimeout(ctx, surveyTimeout)
	defer cancel()
	required := &contenders{tier: t}
	for _, g := range groups {
		required.paths = append(required.paths, g.path+tableSuffix, g.path+coordinatorSuffix)
	}
	required.omitStaleRoutes(ctx)

	var znodes []lockStanding
	for _, path := range required.paths {
		znodes = append(znodes, lockStanding{Path: path})
	}
	visibility, err := checkVisibility(ctx, t, znodes)
	if err != nil {
		return api.ShardGroups{}, err
	}
	readable := make(map[string]bool)
	for _, path := range required.paths {
		readable[path] = !visibility.hides(path, named)
	}

	list := api.ShardGroups{
		Groups: []string{}, Hidden: countTopmost(visibility.unreadable, cmp.Or(named, "/")),
	}
	if required.note != "" {
		list.Note = incompleteGroups
	}
	for _, g := range groups {
		if !readable[g.path+tableSuffix] || !readable[g.path+coordinatorSuffix] {
			continue
		}
		list.Groups = append(list.Groups, g.path)
		if g.stopped {
			list.Stopped = append(list.Stopped, g.path)
		}
	}
	return list, nil
}

// listAtAgent finds the running groups through their coordinators' locks. It also serves an
// instance with Role Auto if no voter responds.
func (s *Shards) listAtAgent(r *http.Request, q shardQuery) (api.ShardGroups, error) {
	like := coordinatorSuffix
	if q.Below != "" && q.Below != "/" {
		like = q.Below + "/"
	}
	all, err := s.Locks.search(r, lockQuery{Like: like, Limit: math.MaxInt32})
	if err != nil {
		return api.ShardGroups{}, err
	}
	list := api.ShardGroups{Groups: []string{}, Hidden: all.Hidden}
	for i := range all.Locks {
		if path, ok := strings.CutSuffix(all.Locks[i].Path, coordinatorSuffix); ok {
			list.Groups = append(list.Groups, path)
		}
	}
	slices.Sort(list.Groups)
	if all.Note != "" {
		list.Note = incompleteGroups
	}

	if tree := s.tree.Load(); tree != nil && q.Health {
		var groups []shardGroup
		for _, path := range list.Groups {
			groups = append(groups, shardGroup{path: path})
		}
		// Every caller has the agent's own permissions, but a subtree's samples are incomplete.
		health := &s.health
		if q.Below != "" {
			health = new(shardHealth)
		}
		list.Health = health.summarize(r.Context(), tree.Tree, groups, list.Groups)
	}
	return list, nil
}
