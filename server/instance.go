package server

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"github.com/strata-coord/strata/coord"
	"github.com/strata-coord/strata/internal/admin"
	"github.com/strata-coord/strata/internal/admin/httpapi"
	"github.com/strata-coord/strata/internal/clusterquery"
	"github.com/strata-coord/strata/tiers"
)

// An instance with Role Auto and no vote serves the same admin requests as a voter. Its own listener
// checks the caller's role. Its node then forwards operations to a voter, and the code in this file
// fetches the facts that a voter would take from its own status.

const kindOverview clusterquery.Kind[struct{}, admin.Overview] = "overview"

// nonVoter returns the server's node if it has Role Auto and no vote, and otherwise nil.
func (s *Server) nonVoter() *coord.Node {
	if s.member == nil || s.actsAsMember() {
		return nil
	}
	if node := s.member.node.Load(); node != nil && entryOf(node).Cluster != nil {
		return node
	}
	return nil
}

func (v *memberBackend) respondOverview(
	context.Context, []tiers.Identity, struct{},
) (admin.Overview, error) {
	node, err := v.opened()
	if err != nil {
		return admin.Overview{}, err
	}
	s := v.status()
	if s.Role == admin.RoleAgent {
		return admin.Overview{}, errors.New("this instance is not a voter")
	}
	return admin.Overview{
		Leads: s.Leader == s.Member, Routes: admin.RoutesOf(&s),
		Upgrade: s.Upgrade, Quarantined: v.quarantinedMembers(node),
	}, nil
}

// askOverview returns a voter's overview to an instance without a vote. It prefers the leader's,
// because only the leader knows which instances block an upgrade.
func (v *memberBackend) askOverview(ctx context.Context) (admin.Overview, error) {
	node, err := v.opened()
	if err != nil {
		return admin.Overview{}, err
	}
	if entryOf(node).Cluster == nil {
		return admin.Overview{}, admin.ErrAgent
	}
	result, err := clusterquery.Ask(ctx, v.srv.api.queries, kindOverview, clusterquery.Query[struct{}]{})
	switch {
	case err != nil && ctx.Err() == nil:
		return admin.Overview{}, noVoterError(node, err)
	case err != nil:
		return admin.Overview{}, err
	case len(result.Replies) == 0:
		return admin.Overview{}, fmt.Errorf("query the voters: %w: %s", tiers.ErrUnavailable,
			strings.Join(result.Coverage.Lines(), " "))
	}
	leader := slices.IndexFunc(result.Replies,
		func(r clusterquery.Reply[admin.Overview]) bool { return r.Value.Leads })
	return result.Replies[max(leader, 0)].Value, nil
}

// noVoterError returns the error for a request that an instance could not pass to a voter. The node
// names the absent voters if it has no quorum.
func noVoterError(node *coord.Node, cause error) error {
	return fmt.Errorf("%w: this instance has no vote, and no voter responded: %w",
		tiers.ErrUnavailable, cmp.Or(node.QuorumErr(), cause))
}

// memberList returns the members, and the names of those that are known to be quarantined.
func (v *memberBackend) memberList(
	ctx context.Context, node *coord.Node,
) ([]coord.MemberProgress, map[string]bool, error) {
	if v.srv.actsAsMember() {
		return node.MemberList(ctx), v.quarantinedMembers(node), nil
	}
	if entryOf(node).Cluster == nil {
		return nil, nil, coord.ErrNotMember
	}
	list := node.MemberList(ctx)
	if len(list) == 0 {
		return nil, nil, noVoterError(node, errors.New("retry later"))
	}
	o, _ := v.askOverview(ctx) // a voter without a server sends none, and the list is still useful
	return list, o.Quarantined, nil
}

// userIdentities returns the ACL identities that the caller of r has at a member.
func (a *adminAuth) userIdentities(r *http.Request) []tiers.Identity {
	caller := httpapi.CallerOf(r)
	if !caller.SignedIn {
		return nil
	}
	for _, u := range a.currentUsers() {
		if u.Name == caller.Name {
			return a.identitiesOf(u)
		}
	}
	if caller.Name == "local-admin" { // the holder of admin.Access.LocalToken
		return a.identitiesOf(admin.User{Role: admin.Changes})
	}
	return nil
}
