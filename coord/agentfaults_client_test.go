package coord

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/strata-coord/strata/tiers"
)

// agentClient simulates a ZooKeeper client that registers a service through agents. It moves its
// session between agents, and occasionally crashes and starts a new session.
type agentClient struct {
	w    *agentWorkload
	name string
	owns []string   // paths of its ephemeral znodes
	rand *rand.Rand // owned by run
	// missing holds the time at which each registered path was first found missing. Owned by run.
	missing map[string]time.Time
	seen    tiers.Zxid // highest zxid received; owned by run

	mu         sync.Mutex
	lease      tiers.Lease // guarded by mu; the ID is 0 without a session
	at         agentAPI    // guarded by mu; nil while detached
	cut        chan error  // guarded by mu; receives the reason for a detachment
	registered bool        // guarded by mu; all of its znodes have been created
	// staleAttachments counts the agents that have not noticed the client leaving. Each may take
	// the session back once, when it changes members. Guarded by mu.
	staleAttachments int
}

func newAgentClient(w *agentWorkload, i int) *agentClient {
	x := &agentClient{
		w: w, name: fmt.Sprint("c", i+1), rand: rand.New(rand.NewPCG(w.seed, uint64(i)+10)),
		missing: make(map[string]time.Time),
	}
	x.owns = []string{serviceDir + "/" + x.name}
	if i%2 == 0 {
		x.owns = append(x.owns, "/locks/"+x.name)
	}
	return x
}

// id returns the session ID, or 0 if there is no session.
func (x *agentClient) id() tiers.SessionID {
	x.mu.Lock()
	defer x.mu.Unlock()
	return x.lease.ID
}

// run simulates the client until ctx is done. It does not close the session.
func (x *agentClient) run(ctx context.Context) {
	for ctx.Err() == nil {
		if p := x.attached(); p == nil {
			x.connect(ctx)
		} else {
			x.work(ctx, p)
		}
		pause(ctx, 100*time.Millisecond+time.Duration(x.rand.Int64N(int64(400*time.Millisecond))))
	}
}

// attached returns the client's agent, or nil if the connection is lost.
func (x *agentClient) attached() agentAPI {
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.at == nil {
		return nil
	}
	select {
	case cause := <-x.cut:
		x.at = nil
		switch {
		case errors.Is(cause, tiers.ErrSessionExpired):
			x.end("reported by its agent")
		case errors.Is(cause, tiers.ErrSessionMoved) && x.staleAttachments > 0:
			x.staleAttachments--
		case errors.Is(cause, tiers.ErrSessionMoved):
			x.w.violation("session stolen: %v of %s moved although no other client has it",
				x.lease.ID, x.name)
		}
		return nil
	default:
	}
	for _, a := range x.w.agents {
		if a.current() == x.at {
			return x.at
		}
	}
	x.at = nil // the agent has crashed
	return nil
}

// end records that the session has expired. The caller holds mu.
func (x *agentClient) end(how string) {
	if x.w.steady {
		x.w.violation("session lost: %v of %s, %s", x.lease.ID, x.name, how)
	}
	x.lease, x.registered, x.staleAttachments = tiers.Lease{}, false, 0
	clear(x.missing)
}

// connect tries to open or resume the session at a random agent.
func (x *agentClient) connect(ctx context.Context) {
	p := x.w.agents[x.rand.IntN(len(x.w.agents))].current()
	if p == nil {
		return
	}
	x.mu.Lock()
	l := x.lease
	x.mu.Unlock()
	cut := make(chan error, 1)
	onDetach := func(cause error) { cut <- cause }
	ctx, cancel := context.WithTimeout(ctx, 3*time.Second)
	defer cancel()
	var err error
	table, hasSeen := p.Sessions().(tiers.SeenSessions)
	switch {
	case l.ID == 0:
		l, err = p.Sessions().Open(ctx, workloadTimeout, onDetach)
	case hasSeen:
		l, err = table.AttachSeen(ctx, x.seen, l.ID, l.Password[:], workloadTimeout, onDetach)
	default:
		l, err = p.Sessions().Attach(ctx, l.ID, l.Password[:], workloadTimeout, onDetach)
	}
	x.mu.Lock()
	defer x.mu.Unlock()
	switch {
	case err == nil:
		x.lease, x.at, x.cut = l, p, cut
		x.w.done[attachCount].Add(1)
	case errors.Is(err, tiers.ErrSessionExpired):
		x.end("rejected by an agent")
	}
}

// work sends a heartbeat, checks the client's znodes, and occasionally disconnects or crashes.
func (x *agentClient) work(ctx context.Context, p agentAPI) {
	x.mu.Lock()
	l, registered := x.lease, x.registered
	x.mu.Unlock()
	p.Sessions().Touch(l.ID)
	all := true
	for _, path := range x.owns {
		all = x.checkEphemeral(ctx, p, l.ID, path, registered) && all
	}
	x.w.leaseChecker.note(x.name, l.ID, p.Sessions().SafeUntil(l.ID))
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.lease.ID != l.ID {
		return
	}
	x.registered = x.registered || all
	switch n := x.rand.IntN(60); {
	case x.w.quiescent.Load():
	case n < 3: // the connection closes
		p.Sessions().Detach(l)
		x.at = nil
	case n < 6: // the client leaves without the agent noticing
		x.at = nil
		x.staleAttachments++
	case n < 8: // the client crashes
		p.Sessions().Detach(l)
		x.lease, x.at, x.registered, x.staleAttachments = tiers.Lease{}, nil, false, 0
		clear(x.missing)
	}
}

// checkEphemeral reports whether the session owns path, and creates path unless it was registered
// before. If a registered znode disappears, the client must be notified of the expiry within a
// second.
func (x *agentClient) checkEphemeral(
	ctx context.Context, p agentAPI, id tiers.SessionID, path string, registered bool,
) bool {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	v, err := p.Tier().Read(ctx, tiers.Query{Path: path, Session: id})
	x.seen = max(x.seen, v.Zxid)
	switch {
	case err == nil && v.Stat.EphemeralOwner == id:
		delete(x.missing, path)
		return true
	case err != nil && !errors.Is(err, tiers.ErrNoNode):
		return registered // the read failed, so assume no change
	case !registered:
		op := create(path, tiers.Ephemeral)
		_, err = tiers.Do(ctx, p.Tier(), tiers.Txn{Session: id, Ops: []tiers.Op{op}})
		return err == nil
	case v.Staleness > time.Second: // a stale read proves nothing
		delete(x.missing, path)
		return false
	}
	first, before := x.missing[path]
	if !before {
		x.missing[path] = time.Now()
	} else if time.Since(first) > 1500*time.Millisecond && x.attached() != nil {
		x.w.violation("live session lost a znode: %v of %s has lost %s: %+v, %v", id, x.name,
			path,
			v.Stat, err)
		x.missing[path] = time.Now().Add(time.Hour)
	}
	return false
}
