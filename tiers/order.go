package tiers

import (
	"context"
	"sync"
	"sync/atomic"

	"github.com/strata-coord/strata/internal/ctxerr"
)

// order preserves each session's request order across the independent znode trees of a [Router]. A
// read that follows a request to a different tree must wait for that request to complete, and the
// session's later writes to the read's tree must not overtake the read. Such requests wait in a
// lane: a FIFO queue for one session and one tree. The routing state of each in-flight request is
// stored in its Pending; see route.
type order struct {
	mu sync.Mutex
	// lanes holds the queues of requests that are waiting for results from other trees. A lane is
	// removed when it becomes empty. Guarded by mu.
	lanes map[laneKey]*lane
	count atomic.Int32 // len(lanes), readable without mu
}

// route records where a router forwarded an in-flight request. Guarded by Pending.mu.
type route struct {
	tier    Tier      // the tier that issued the request's Place; nil while queued in a lane
	session SessionID // the session whose order the request is part of; 0 if none
}

// track records in p which tier and session its request was routed to, so that later reads can be
// ordered after it. It does nothing if the request has completed.
func (p *Pending) track(by route) {
	p.mu.Lock()
	if !p.done.Load() {
		p.route = by
	}
	p.mu.Unlock()
}

// predecessorFor returns the Pending to pass to t.Follow for a read that must follow p, or nil if t
// cannot order a read after p. It also returns p's session.
//
// Tiers that share a tree understand each other's Places. If p has no explicit Place, t recognizes
// it only if p was returned by t itself or by the tier that stores t's tree.
func (p *Pending) predecessorFor(t Tier) (in *Pending, session SessionID) {
	p.mu.Lock()
	by, at := p.route, p.placeLocked()
	p.mu.Unlock()
	address, ok := at.Order.(*Pending)
	switch {
	case by.tier == nil:
	case !ok && sameTree(by.tier, t):
		in = p
	case ok && (by.tier == t || by.tier == TreeOf(t)):
		in = address
	}
	return in, by.session
}

// laneKey identifies a lane: the queue of one session's requests to one tree, whose first request
// is waiting for a result from another tree.
type laneKey struct {
	session SessionID
	tree    Tier
}

type lane struct {
	steps   []*step // queued requests, oldest first; guarded by order.mu
	running bool    // a goroutine is running the steps; guarded by order.mu
}

type step struct {
	ready bool // the request that this step follows has completed; guarded by order.mu
	run   func()
}

func (o *order) init() {
	o.lanes = make(map[laneKey]*lane)
}

// submit forwards txn to t, or queues it if earlier requests of its session are still waiting to be
// sent to t's tree. Once t has received txn, submit decrements the inFlight count of the routing
// table that chose t.
func (o *order) submit(ctx context.Context, t Tier, txn Txn, by *table) *Pending {
	merge := by.resultsMerger(ctx, txn.Ops)
	if txn.Session != 0 && o.count.Load() > 0 {
		key := laneKey{txn.Session, TreeOf(t)}
		o.mu.Lock()
		if l := o.lanes[key]; l != nil {
			p := new(Pending)
			p.track(route{session: txn.Session})
			l.steps = append(l.steps, &step{ready: true, run: func() {
				in := t.Submit(ctx, txn)
				by.inFlight.Add(-1)
				p.chainTo(route{key.tree, txn.Session}, in, merge)
			}})
			o.mu.Unlock()
			p.EndWith(ctx)
			o.advance(key, l)
			return p
		}
		o.mu.Unlock()
	}
	p := t.Submit(ctx, txn)
	by.inFlight.Add(-1)
	// Record the request under the tier that stores t's tree, because that tier created the
	// Pending; see SharedTree.
	routed := route{TreeOf(t), txn.Session}
	if merge == nil {
		p.track(routed)
		return p
	}
	merged := Relay(p)
	merged.chainTo(routed, p, merge)
	return merged
}

// chainTo makes p, a placeholder that the router returned for a queued request, stand for the
// Pending that the tier later returned. p takes over that Pending's position in the request order
// and completes with its result. If merge is not nil, it may modify a successful result.
func (p *Pending) chainTo(by route, in *Pending, merge func(*Receipt)) {
	at := in.Place()
	p.mu.Lock()
	if !p.done.Load() {
		p.place, p.route = at, by
	}
	p.mu.Unlock()
	in.Then(func(r Receipt, err error) {
		if err == nil && merge != nil {
			merge(&r)
		}
		p.Complete(r, err)
	})
}

// onView adapts a function that modifies a read's View to chainTo. It returns nil for nil.
func onView(merge func(*View)) func(*Receipt) {
	if merge == nil {
		return nil
	}
	return func(r *Receipt) { merge(&r.View) }
}

// follow starts the read q on t, ordered after the given earlier request. If the merge function is
// not nil, it may modify the read's result.
func (o *order) follow(
	ctx context.Context, t Tier, q Query, after *Pending, merge func(*View),
) *Pending {
	by := route{t, q.Session}
	if after != nil && !after.Answered() {
		in, session := after.predecessorFor(t)
		if session != 0 {
			by.session = session
		}
		if in == nil {
			return o.followWhenComplete(ctx, by, q, after, merge)
		}
		after = in
	} else if o.hasLane(q.Session, t) { // do not overtake the session's queued requests
		return o.followWhenComplete(ctx, by, q, Completed(Receipt{}, nil), merge)
	}
	in := t.Follow(ctx, q, after)
	if merge == nil {
		in.track(by)
		return in
	}
	p := new(Pending)
	p.chainTo(by, in, onView(merge))
	return p
}

// hasLane reports whether requests of the session are waiting to be sent to t's tree.
func (o *order) hasLane(session SessionID, t Tier) bool {
	if o.count.Load() == 0 {
		return false
	}
	key := laneKey{session, TreeOf(t)}
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.lanes[key] != nil
}

// followWhenComplete orders q after a request that the target tier cannot order itself, by delaying
// q until that request has completed.
func (o *order) followWhenComplete(
	ctx context.Context, by route, q Query, after *Pending, merge func(*View),
) *Pending {
	p := new(Pending)
	p.track(route{session: by.session})
	// Once the read is forwarded, only its tier may cancel it. Otherwise it could both report a
	// cancellation and set a watch.
	stop := context.AfterFunc(ctx, func() { p.Complete(Receipt{}, p.Unknown(ctxerr.Of(ctx))) })
	run := func() {
		if stop() {
			p.chainTo(by, by.tier.Follow(ctx, q, nil), onView(merge))
		}
	}
	if by.session == 0 {
		after.Then(func(Receipt, error) { run() })
		return p
	}
	key := laneKey{by.session, TreeOf(by.tier)}
	s := &step{run: run}
	o.mu.Lock()
	l := o.lanes[key]
	if l == nil {
		l = new(lane)
		o.lanes[key] = l
		o.count.Add(1)
	}
	l.steps = append(l.steps, s)
	o.mu.Unlock()
	after.Then(func(Receipt, error) {
		o.mu.Lock()
		s.ready = true
		o.mu.Unlock()
		o.advance(key, l)
	})
	return p
}

// advance forwards the requests at the front of a session's queue that no longer have to wait, in
// order. It removes the queue only after forwarding the last one, so that a new request cannot
// overtake it.
func (o *order) advance(key laneKey, l *lane) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if l.running {
		return
	}
	l.running = true
	for len(l.steps) > 0 && l.steps[0].ready {
		run := l.steps[0].run
		l.steps = l.steps[1:]
		o.mu.Unlock()
		run()
		o.mu.Lock()
	}
	l.running = false
	if len(l.steps) == 0 && o.lanes[key] == l {
		delete(o.lanes, key)
		o.count.Add(-1)
	}
}
