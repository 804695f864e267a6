package agentserver

import (
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/strata-coord/strata/internal/agent/protocol"
	"github.com/strata-coord/strata/internal/auth/identity"
	"github.com/strata-coord/strata/tiers"
)

const (
	// maxCallers limits the number of identities that an agent may assert in one request.
	maxCallers = 1 << 10
	// maxClaimed is the maximum number of digest identities recorded for one connection. See
	// authorizer.mayOmit.
	maxClaimed = 1 << 16
)

// authorizer restricts the identities that one agent may assert and the watch events that it may
// receive. It is safe for concurrent use.
type authorizer struct {
	agent  Agent // immutable
	logins logins

	mu sync.Mutex
	// claimed holds the digests that an untrusted agent has presented. Guarded by mu.
	claimed map[tiers.Identity]struct{}
	// overflowed is set once the agent has presented more digest credentials than the connection
	// remembers (maxClaimed). Guarded by mu.
	overflowed bool
}

var errTooManyDigests = fmt.Errorf("cannot filter watch events: the agent has presented more than %d digest credentials on this connection and must reconnect", maxClaimed)

var errCallers = fmt.Errorf("%w: a request may have at most %d identities", tiers.ErrBadArguments,
	maxCallers)

// callers checks the identities that an agent claims for a request, and returns two lists. The
// first has the agent's own identities, the client identities that it may assert, and tags. The
// second has only the client identities. Both are empty for a request that claims only
// tiers.Anyone. Too many claims return tiers.ErrBadArguments, and a digest without its required
// login tiers.ErrNoAuth.
func (r *authorizer) callers(
	claims []protocol.Identity,
) (all, clients []tiers.Identity, err error) {
	if len(claims) == 1 && claims[0].Scheme == tiers.Anyone.Scheme &&
		claims[0].ID == tiers.Anyone.ID {
		return nil, nil, nil
	}
	if err := r.logins.check(claims); err != nil {
		return nil, nil, err
	}
	if len(claims) > maxCallers {
		return nil, nil, errCallers
	}

	own, tagScheme := len(r.agent.Identities), tiers.Tag("").Scheme
	if own+len(claims) == 0 {
		return nil, nil, nil
	}
	all = append(make([]tiers.Identity, 0, own+len(claims)), r.agent.Identities...)
	for _, id := range claims {
		if id.Scheme != tagScheme && (r.agent.Trusted || id.Scheme == "digest") {
			all = append(all, tiers.Identity{Scheme: id.Scheme, ID: id.ID})
		}
	}
	clients = slices.Clip(all[own:])
	for _, id := range claims {
		if id.Scheme == tagScheme { // tags grant no permissions
			all = append(all, tiers.Tag(id.ID))
		}
	}

	// visibleACL passes on the events that these digests may read.
	if !r.agent.Trusted && len(clients) > 0 {
		r.mu.Lock()
		if r.claimed == nil {
			r.claimed = make(map[tiers.Identity]struct{})
		}
		for _, id := range clients {
			if len(r.claimed) < maxClaimed {
				r.claimed[id] = struct{}{}
			} else if _, ok := r.claimed[id]; !ok {
				r.overflowed = true
			}
		}
		r.mu.Unlock()
	}
	return all, clients, nil
}

// markReporter adds an address that belongs to no host to a transaction with rollout health
// reports, if the agent is untrusted and has no identity. The control plane would otherwise take
// the sender for a member, whose reports need no permission.
func (r *authorizer) markReporter(txn *tiers.Txn) {
	if r.agent.Trusted || len(r.agent.Identities) > 0 || tiers.IsAnyone(txn.Caller) {
		return
	}
	isReport := func(op tiers.Op) bool { return tiers.AtOrBelow(op.Path, tiers.OwnPath+"/reports") }
	if slices.ContainsFunc(txn.Ops, isReport) {
		txn.Caller = append(txn.Caller, identity.Address("0.0.0.0"))
	}
}

// expandAuthACLs replaces "auth" entries in the ACLs of ops with authenticated identities. It uses
// the client's credentials if there are any, rather than the agent's, which all its clients share.
// Without any, it keeps the entries, so that the tier rejects the ACL.
func (r *authorizer) expandAuthACLs(ops []tiers.Op, all, clients []tiers.Identity) {
	if len(clients) == 0 {
		clients = all
	}
	if r.agent.Trusted || !slices.ContainsFunc(clients, identity.IsAuthenticated) {
		return
	}
	isAuth := func(e tiers.ACL) bool { return e.Who.Scheme == "auth" }
	for i := range ops {
		if !slices.ContainsFunc(ops[i].ACL, isAuth) {
			continue
		}
		var whole []tiers.ACL
		for _, e := range ops[i].ACL {
			switch {
			case len(whole) > tiers.MaxACL:
			case !isAuth(e):
				whole = append(whole, e)
			default:
				for _, who := range clients {
					if identity.IsAuthenticated(who) {
						whole = append(whole, tiers.ACL{Perms: e.Perms, Who: who})
					}
				}
			}
		}
		ops[i].ACL = whole
	}
}

// visibleACL filters a watch event's ACL for an agent. It returns the entries that let the agent's
// clients read the znode, nil if all clients may read it, or false if none may. Digests that the
// agent has not presented must stay secret, because a hash lets its reader guess the password.
func (r *authorizer) visibleACL(list []tiers.ACL) ([]tiers.ACL, bool) {
	if r.agent.Trusted || len(list) == 0 || tiers.IsSuper(r.agent.Identities) {
		return list, true
	}
	var part []tiers.ACL
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, e := range list {
		if e.Perms&tiers.PermRead == 0 {
			continue
		}
		if e.Who.Admits(r.agent.Identities) {
			return nil, true
		}
		if _, ok := r.claimed[e.Who]; ok {
			part = append(part, e)
		}
	}
	return part, len(part) > 0
}

// mayOmit reports whether an event with this ACL might be wrongly withheld from the agent, because
// the agent has presented more digest credentials than the connection remembers. The connection
// must then be closed. On the next one, the agent restores its watches and presents only the
// digests that are still in use.
func (r *authorizer) mayOmit(list []tiers.ACL) (omits bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if !r.overflowed || tiers.IsSuper(r.agent.Identities) {
		return false
	}
	for _, e := range list {
		if e.Perms&tiers.PermRead == 0 {
			continue
		}
		if e.Who.Admits(r.agent.Identities) {
			return false
		}
		_, known := r.claimed[e.Who]
		omits = omits || !known && e.Who.Scheme == "digest"
	}
	return omits
}

// checkSession rejects a session that an untrusted agent has not attached. Session 0 is always
// allowed.
func (ac *agentConn) checkSession(id tiers.SessionID) error {
	if id == 0 || ac.auth.agent.Trusted {
		return nil
	}
	ac.mu.Lock()
	defer ac.mu.Unlock()
	if _, ok := ac.held[id]; !ok {
		return &tiers.OpError{Op: "session", Err: tiers.ErrSessionMoved}
	}
	return nil
}

// checkOutcomeQuery rejects a query for the outcome of a transaction in another agent's session,
// because the query can bar that transaction from being applied. For a session that is not attached
// here, the password proves ownership.
func (ac *agentConn) checkOutcomeQuery(q *protocol.OutcomeQuery) error {
	id := tiers.SessionID(q.Session)
	err := ac.checkSession(id)
	if err != nil && ac.cfg.Proves != nil {
		if err = ac.cfg.Proves(id, q.Password); errors.Is(err, tiers.ErrBadPassword) {
			err = &tiers.OpError{Op: "outcome", Err: err}
		}
	}
	return err
}
