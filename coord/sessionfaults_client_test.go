package coord

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strconv"
	"sync"
	"time"

	"github.com/strata-coord/strata/tiers"
)

// clientTimeout is the session timeout of simulated clients.
const clientTimeout = 10 * time.Second

// sessionClient simulates a ZooKeeper client that registers a service and can connect to any
// member. It records violated guarantees.
type sessionClient struct {
	c         *testCluster
	name      string
	owns      []string // paths of its ephemeral znodes
	rand      *rand.Rand
	violation func(format string, args ...any)
	// missing holds the time at which each registered path was first found missing. Owned by run.
	missing map[string]time.Time
	moves   int        // number of attachments; owned by run
	joined  time.Time  // since when its members have had a quorum, or zero; owned by run
	seen    tiers.Zxid // highest zxid received; owned by run
	events  []string   // log for failure reports; owned by run

	mu            sync.Mutex
	lease         tiers.Lease // guarded by mu; the ID is 0 without a session
	at            *Node       // guarded by mu; nil while detached
	since         time.Time   // guarded by mu; when all of its znodes first existed, or zero
	lost          int         // guarded by mu; number of expired sessions
	lastHeartbeat time.Time   // guarded by mu; last heartbeat to a member with a quorum
	cut           chan error  // guarded by mu; receives the reason for a detachment
}

// run simulates the client until ctx is done. It does not close the session.
func (x *sessionClient) run(ctx context.Context) {
	for ctx.Err() == nil {
		if !x.attached() {
			x.connect(ctx)
		} else {
			x.work(ctx)
		}
		select {
		case <-ctx.Done():
		case <-time.After(100*time.Millisecond + time.Duration(x.rand.Int64N(int64(400*time.Millisecond)))):
		}
	}
}

// logf appends a line to the client's event log.
func (x *sessionClient) logf(format string, args ...any) {
	line := fmt.Sprintf("%10.3fs  %s ", time.Since(x.c.began).Seconds(), x.name)
	x.events = append(x.events, line+fmt.Sprintf(format, args...))
}

// attached reports whether the client is still connected.
func (x *sessionClient) attached() bool {
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.at == nil {
		return false
	}
	select {
	case cause := <-x.cut:
		x.logf("is detached by %s: %v", x.at.Name(), cause)
		x.at = nil
		if errors.Is(cause, tiers.ErrSessionExpired) {
			x.end("reported by its member")
		}
		return false
	default:
	}
	for _, m := range x.c.members {
		if m.current() == x.at {
			return true
		}
	}
	x.logf("loses %s", x.at.Name())
	x.at = nil // its member has stopped
	return false
}

// end records that the session has expired. The caller holds mu.
func (x *sessionClient) end(how string) {
	x.lost++
	if nopWatcher := time.Since(x.lastHeartbeat); nopWatcher < clientTimeout-3*time.Second {
		x.violation("session expired early: session %v of %s ended (%s) %v after its last heartbeat",
			x.lease.ID, x.name, how, nopWatcher)
	}
	x.lease, x.since = tiers.Lease{}, time.Time{}
	clear(x.missing)
}

// connect tries the members in random order.
func (x *sessionClient) connect(ctx context.Context) {
	for _, i := range x.rand.Perm(len(x.c.members)) {
		n := x.c.members[i].current()
		if n == nil || n.DiscoveryErr() != nil {
			continue
		}
		ctx, cancel := context.WithTimeout(ctx, 3*time.Second)
		l, cut, err := x.attach(ctx, n)
		cancel()
		x.mu.Lock()
		switch {
		case err == nil:
			x.lease, x.at, x.cut = l, n, cut
		case errors.Is(err, tiers.ErrSessionExpired):
			x.end("rejected by " + n.Name())
		}
		x.mu.Unlock()
		x.logf("connects to %s with session %v: %v", n.Name(), l.ID, err)
		if err == nil {
			x.moves++
			x.work(ctx)
			return
		}
	}
}

func (x *sessionClient) attach(ctx context.Context, n *Node) (tiers.Lease, chan error, error) {
	x.mu.Lock()
	l := x.lease
	x.mu.Unlock()
	cut := make(chan error, 1)
	onDetach := func(cause error) { cut <- cause }
	var err error
	if n.Zxid() < x.seen && !n.QuorumLost() {
		_, err = n.Tier().Read(ctx, tiers.Query{Path: "/", Want: tiers.WantNothing,
			AtLeast: x.seen})
	}
	switch {
	case err != nil:
	case l.ID == 0:
		l, err = n.Sessions().Open(ctx, clientTimeout, onDetach)
	default:
		l, err = n.Sessions().(tiers.SeenSessions).AttachSeen(ctx, x.seen, l.ID, l.Password[:],
			clientTimeout, onDetach)
	}
	return l, cut, err
}

// work sends a heartbeat, checks the client's znodes, and occasionally disconnects.
func (x *sessionClient) work(ctx context.Context) {
	x.mu.Lock()
	n, id, since := x.at, x.lease.ID, x.since
	x.mu.Unlock()
	n.Sessions().Touch(id)
	all := true
	for _, path := range x.owns {
		all = x.checkEphemeral(ctx, n, id, path, !since.IsZero()) && all
	}
	if x.rand.IntN(20) == 0 {
		x.updateData(ctx, n, id)
	}
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.lease.ID != id {
		return
	}
	// A member receives the majority's decisions within a second after a partition heals. A member
	// that restarted without a quorum cannot know of earlier decisions.
	if n.QuorumLost() && !n.ReadOnly() {
		clear(x.missing)
	}
	switch {
	case n.QuorumLost():
		x.joined = time.Time{}
	case x.joined.IsZero():
		x.joined = time.Now()
	case time.Since(x.joined) > time.Second:
		x.lastHeartbeat = time.Now()
	}
	if since.IsZero() && all {
		x.since = time.Now()
	}
	if x.rand.IntN(60) == 0 {
		x.logf("leaves %s", n.Name())
		left := x.lease
		left.HungUp = true // a member without a quorum hides its znodes, unless it learns of the move
		n.Sessions().Detach(left)
		x.at = nil
	}
}

// checkEphemeral reports whether the session owns path, and creates path unless it was registered
// before. If a registered znode disappears, the client must be notified of the expiry within a
// second.
func (x *sessionClient) checkEphemeral(ctx context.Context, n *Node, id tiers.SessionID,
	path string, registered bool) bool {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	v, err := n.Tier().Read(ctx, tiers.Query{Path: path})
	x.seen = max(x.seen, v.Zxid)
	switch {
	case err == nil && v.Stat.EphemeralOwner == id:
		delete(x.missing, path)
		return true
	case err != nil && !errors.Is(err, tiers.ErrNoNode):
		return registered // the read failed, so assume no change
	case !registered:
		_, err = tiers.Do(ctx, n.Tier(), tiers.Txn{Session: id,
			Ops: []tiers.Op{create(path, tiers.Ephemeral)}})
		x.logf("creates %s: %v", path, err)
		return err == nil
	}
	first, before := x.missing[path]
	if !before {
		x.logf("misses %s", path)
		x.missing[path] = time.Now()
	} else if time.Since(first) > 1500*time.Millisecond && x.attached() {
		x.violation("live session lost a znode: %v of %s at %s has lost %s: %+v, %v",
			id, x.name, n.Name(), path, v.Stat, err)
		x.missing[path] = time.Now().Add(time.Hour)
	}
	return false
}

// updateData writes random data to the client's registration.
func (x *sessionClient) updateData(ctx context.Context, n *Node, id tiers.SessionID) {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	op := tiers.Op{Kind: tiers.OpSetData, Path: x.owns[0], Version: tiers.AnyVersion,
		Data: strconv.AppendUint(nil, x.rand.Uint64(), 36)}
	_, _ = tiers.Do(ctx, n.Tier(), tiers.Txn{Session: id, Ops: []tiers.Op{op}}) // may be deleted
}

// state returns the session ID and the time at which all of its znodes first existed.
func (x *sessionClient) state() (tiers.SessionID, time.Time) {
	x.mu.Lock()
	defer x.mu.Unlock()
	return x.lease.ID, x.since
}
