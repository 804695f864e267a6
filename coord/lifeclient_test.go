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

// lifeTimeout is the timeout of the clients' sessions.
const lifeTimeout = 10 * time.Second

// lifeClient does what a ZooKeeper client does that knows all members and is registered as a
// service, and writes down what it was not to see.
type lifeClient struct {
	c     *lifeCluster
	name  string
	owns  []string // paths of its ephemerals
	rand  *rand.Rand
	wrong func(format string, args ...any)
	// missing is since when paths are missing that it had. Owned by run.
	missing map[string]time.Time
	moves   int        // how often it was attached. Owned by run
	joined  time.Time  // since when its members have had a majority; zero: not now. Owned by run
	seen    tiers.Zxid // the latest that an answer had. Owned by run
	diary   []string   // what happened to it, for the story of a failure. Owned by run

	mu    sync.Mutex
	lease tiers.Lease // guarded by mu; ID 0: it has no session
	at    *Node       // guarded by mu; where it is attached; nil: nowhere
	since time.Time   // guarded by mu; when all that it owns was there; zero: not all is
	lost  int         // guarded by mu; sessions that ended
	heard time.Time   // guarded by mu; when a member with a majority last heard it
	cut   chan error  // guarded by mu; of the attachment
}

// run lives until ctx ends, and leaves its session as it is.
func (x *lifeClient) run(ctx context.Context) {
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

// write adds a line to the diary.
func (x *lifeClient) write(format string, args ...any) {
	line := fmt.Sprintf("%10.3fs  %s ", time.Since(x.c.begun).Seconds(), x.name)
	x.diary = append(x.diary, line+fmt.Sprintf(format, args...))
}

// attached tells whether its connection stands.
func (x *lifeClient) attached() bool {
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.at == nil {
		return false
	}
	select {
	case why := <-x.cut:
		x.write("is cut off by %s: %v", x.at.Name(), why)
		x.at = nil
		if errors.Is(why, tiers.ErrSessionExpired) {
			x.end("told by its member")
		}
		return false
	default:
	}
	for _, m := range x.c.members {
		if m.now() == x.at {
			return true
		}
	}
	x.write("loses %s", x.at.Name())
	x.at = nil // its member has stopped
	return false
}

// end notes the end of its session. Callers hold mu.
func (x *lifeClient) end(how string) {
	x.lost++
	if silent := time.Since(x.heard); silent < lifeTimeout-3*time.Second {
		x.wrong("early end: session %v of %s has ended, %s, %v after it was heard", x.lease.ID, x.name, how, silent)
	}
	x.lease, x.since = tiers.Lease{}, time.Time{}
	clear(x.missing)
}

// connect tries the members, in any order.
func (x *lifeClient) connect(ctx context.Context) {
	for _, i := range x.rand.Perm(len(x.c.members)) {
		n := x.c.members[i].now()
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
			x.end("refused by " + n.Name())
		}
		x.mu.Unlock()
		x.write("asks %s for %v: %v", n.Name(), l.ID, err)
		if err == nil {
			x.moves++
			x.work(ctx)
			return
		}
	}
}

func (x *lifeClient) attach(ctx context.Context, n *Node) (tiers.Lease, chan error, error) {
	x.mu.Lock()
	l := x.lease
	x.mu.Unlock()
	cut := make(chan error, 1)
	tell := func(why error) { cut <- why }
	var err error
	if n.Zxid() < x.seen && !n.QuorumLost() {
		_, err = n.Tier().Read(ctx, tiers.Query{Path: "/", Want: tiers.WantNothing,
			AtLeast: x.seen})
	}
	switch {
	case err != nil:
	case l.ID == 0:
		l, err = n.Sessions().Open(ctx, lifeTimeout, tell)
	default:
		l, err = n.Sessions().(tiers.SeenSessions).AttachSeen(ctx, x.seen, l.ID, l.Password[:],
			lifeTimeout, tell)
	}
	return l, cut, err
}

// work is a heartbeat, a look at what it owns, and sometimes a move.
func (x *lifeClient) work(ctx context.Context) {
	x.mu.Lock()
	n, id, since := x.at, x.lease.ID, x.since
	x.mu.Unlock()
	n.Sessions().Touch(id)
	all := true
	for _, path := range x.owns {
		all = x.look(ctx, n, id, path, !since.IsZero()) && all
	}
	if x.rand.IntN(20) == 0 {
		x.change(ctx, n, id)
	}
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.lease.ID != id {
		return
	}
	// What the majority has decided during a cut, its member learns within a second after that. One
	// that has started alone can't know what was decided before.
	if n.QuorumLost() && !n.ReadOnly() {
		clear(x.missing)
	}
	switch {
	case n.QuorumLost():
		x.joined = time.Time{}
	case x.joined.IsZero():
		x.joined = time.Now()
	case time.Since(x.joined) > time.Second:
		x.heard = time.Now()
	}
	if since.IsZero() && all {
		x.since = time.Now()
	}
	if x.rand.IntN(60) == 0 {
		x.write("leaves %s", n.Name())
		n.Sessions().Detach(x.lease)
		x.at = nil
	}
}

// look tells whether the client owns path, and creates it if not; had: it was there before. A
// client that has lost a znode must be told within a second that its session has ended.
func (x *lifeClient) look(ctx context.Context, n *Node, id tiers.SessionID, path string, had bool) bool {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	v, err := n.Tier().Read(ctx, tiers.Query{Path: path})
	x.seen = max(x.seen, v.Zxid)
	switch {
	case err == nil && v.Stat.EphemeralOwner == id:
		delete(x.missing, path)
		return true
	case err != nil && !errors.Is(err, tiers.ErrNoNode):
		return had // nobody knows
	case !had:
		_, err = tiers.Do(ctx, n.Tier(), tiers.Txn{Session: id, Ops: []tiers.Op{create(path, tiers.Ephemeral)}})
		x.write("creates %s: %v", path, err)
		return err == nil
	}
	first, before := x.missing[path]
	if !before {
		x.write("misses %s", path)
		x.missing[path] = time.Now()
	} else if time.Since(first) > 1500*time.Millisecond && x.attached() {
		x.wrong("a session without its znodes: %v of %s at %s has lost %s: %+v, %v",
			id, x.name, n.Name(), path, v.Stat, err)
		x.missing[path] = time.Now().Add(time.Hour)
	}
	return false
}

// change sets the data of its service: a read that fails is tried again later.
func (x *lifeClient) change(ctx context.Context, n *Node, id tiers.SessionID) {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	op := tiers.Op{Kind: tiers.OpSetData, Path: x.owns[0], Version: tiers.AnyVersion,
		Data: strconv.AppendUint(nil, x.rand.Uint64(), 36)}
	_, _ = tiers.Do(ctx, n.Tier(), tiers.Txn{Session: id, Ops: []tiers.Op{op}}) // it may be gone
}

// state is the session, and since when all that it owns was there.
func (x *lifeClient) state() (tiers.SessionID, time.Time) {
	x.mu.Lock()
	defer x.mu.Unlock()
	return x.lease.ID, x.since
}
