package httpapi

import (
	"cmp"
	"context"
	"slices"

	"github.com/strata-coord/strata/internal/api"
	"github.com/strata-coord/strata/internal/clusterquery"
)

// describeClaimants adds the descriptions of clients to the holders and waiters in list. A failure
// only leaves them undescribed, and is explained in the list's coverage.
func (l *Locks) describeClaimants(ctx context.Context, list *api.LockList) {
	var holders, waiters []*api.Claimant
	for i := range list.Locks {
		x := &list.Locks[i]
		x.Holders, x.Waiting = slices.Clone(x.Holders), slices.Clone(x.Waiting) // they are cached
		for j := range x.Holders {
			holders = append(holders, &x.Holders[j])
		}
		for j := range x.Waiting {
			waiters = append(waiters, &x.Waiting[j])
		}
	}
	claimants := slices.Concat(holders, waiters) // holders take precedence at maxSessionIDs
	if len(claimants) == 0 {
		return
	}
	known, coverage := l.findSessions(ctx, claimants)
	list.Coverage = &coverage
	for _, c := range claimants {
		if s, found := known[c.Session]; found {
			c.Description, c.Ending = s.Description, s.Ending
			c.Member = cmp.Or(s.Member, c.Member)
		}
	}
}

// findSessions returns the sessions of the claimants, by ID.
func (l *Locks) findSessions(
	ctx context.Context, claimants []*api.Claimant,
) (map[string]api.Session, clusterquery.Coverage) {
	q := sessionQuery{Limit: maxSessionIDs, ClientsOnly: true}
	requested := make(map[string]bool)
	for _, c := range claimants {
		if !requested[c.Session] && len(q.IDs) < maxSessionIDs {
			requested[c.Session], q.IDs = true, append(q.IDs, parseSessionID(c.Session)...)
		}
	}
	list, err := l.Sessions.list(ctx, nil, q)
	if err != nil {
		list.Coverage = clusterquery.Local("Describes only the clients of this server: " + err.Error())
	}
	known := make(map[string]api.Session)
	for _, s := range list.Sessions {
		known[s.ID] = s
	}
	if server := l.Clients.Load(); server != nil && list.Coverage.Scope == clusterquery.ScopeLocal {
		for id, c := range server.Clients() {
			known[id.String()] = api.Session{
				Client: c.Address.String(), Identity: c.Identity, Tag: c.Tag,
			}
		}
	}
	return known, list.Coverage
}
