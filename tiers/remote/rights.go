package remote

import (
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/strata-coord/strata/tiers"
)

const (
	// maxCallers bounds the identities of one request.
	maxCallers = 1 << 10
	// maxClaimed bounds the digests that are recorded for a connection. See rights.mayOmit.
	maxClaimed = 1 << 16
)

// rights are what an agent may see and do at this member. Its methods may be called concurrently.
type rights struct {
	agent Agent // constant

	mu sync.Mutex
	// claimed are the digests for which an untrusted agent has spoken; guarded by mu.
	claimed map[tiers.Identity]struct{}
	// overflowed is set once a digest did not fit in claimed. Guarded by mu.
	overflowed bool
}

var errTooManyDigests = fmt.Errorf("cannot filter watch events: the agent has presented more "+
	"than %d digest credentials on this connection and must reconnect", maxClaimed)

var errCallers = fmt.Errorf("%w: a request has at most %d identities", tiers.ErrBadArguments,
	maxCallers)

// callers returns for whom a request is: the agent, and those of its clients' identities that it
// may speak for; nobody, if it is for tiers.Anyone alone. clients are the latter alone. Error:
// tiers.ErrBadArguments.
func (r *rights) callers(claims []identity) (all, clients []tiers.Identity, err error) {
	if len(claims) == 1 && claims[0].Scheme == tiers.Anyone.Scheme &&
		claims[0].ID == tiers.Anyone.ID {
		return nil, nil, nil
	}
	if len(claims) > maxCallers {
		return nil, nil, errCallers
	}
	var tags []tiers.Identity // they give no rights
	for _, id := range claims {
		if id.Scheme == tiers.Tag("").Scheme {
			tags = append(tags, tiers.Tag(id.ID))
		} else if r.agent.Trusted || id.Scheme == "digest" {
			clients = append(clients, tiers.Identity{Scheme: id.Scheme, ID: id.ID})
		}
	}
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
	return slices.Concat(r.agent.Identities, clients, tags), clients, nil
}

// restrict completes the lists that ops give to znodes. "auth" stands for the credentials of the
// client, if it has some: not for the agent's, which others of its clients share.
func (r *rights) restrict(ops []tiers.Op, all, clients []tiers.Identity) {
	if len(clients) == 0 {
		clients = all
	}
	for i := range ops {
		list := ops[i].ACL
		auth := func(e tiers.ACL) bool { return e.Who.Scheme == "auth" }
		if !slices.ContainsFunc(list, auth) {
			continue
		}
		var whole []tiers.ACL
		for _, e := range list {
			switch {
			case len(whole) > tiers.MaxACL:
			case !auth(e) || r.agent.Trusted:
				whole = append(whole, e)
			default:
				for _, who := range clients {
					if who.Scheme != "ip" {
						whole = append(whole, tiers.ACL{Perms: e.Perms, Who: who})
					}
				}
			}
		}
		ops[i].ACL = whole
	}
}

// shown returns the part of a znode's list by which the agent or its clients may read the znode,
// nil if all of them may; false: nobody may. The ids of others' digests must stay secret: who knows
// one may speak for it.
func (r *rights) shown(list []tiers.ACL) ([]tiers.ACL, bool) {
	if r.agent.Trusted || len(list) == 0 {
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

// mayOmit reports whether shown may omit an entry of list whose digest the agent has presented. The
// connection must then be closed: on the next one, the agent recovers its watches and presents only
// the digests that are still in use.
func (r *rights) mayOmit(list []tiers.ACL) (omits bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if !r.overflowed {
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

// mayUse refuses sessions that are another agent's. Everybody may use none.
func (g *guest) mayUse(id tiers.SessionID) error {
	if id == 0 || g.rights.agent.Trusted {
		return nil
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	if _, ok := g.held[id]; !ok {
		return &tiers.OpError{Op: "session", Err: tiers.ErrSessionMoved}
	}
	return nil
}

// mayAsk refuses questions for the txns of another agent's session, which would also seal them. A
// session that has ended is nobody's: its password still tells whose it was.
func (g *guest) mayAsk(q *outcomeQuery) error {
	id := tiers.SessionID(q.Session)
	err := g.mayUse(id)
	if err != nil && g.host.Proves != nil {
		if err = g.host.Proves(id, q.Password); errors.Is(err, tiers.ErrBadPassword) {
			err = &tiers.OpError{Op: "outcome", Err: err}
		}
	}
	return err
}
