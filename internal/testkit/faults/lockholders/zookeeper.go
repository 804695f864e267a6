package lockholders

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/strata-coord/strata/internal/jute"
	"github.com/strata-coord/strata/internal/testkit/zkclient"
)

// ZooKeeperContender is a ZooKeeper client that takes exclusive locks with kazoo's znode names. It
// knows nothing of leases: like Curator, it acts as the holder while it is connected, and again as
// soon as a server has resumed its session. Its fencing token is the czxid of its znode.
type ZooKeeperContender struct {
	Name    string
	Dial    zkclient.Dialer
	Servers []string // each connection goes to a random one of these addresses
	Ledger  *Ledger
	Rand    *rand.Rand

	SessionTimeout time.Duration
	MaxHold        time.Duration
	MaxBackoff     time.Duration // the limit of the reconnect delay, which doubles after a failure

	Locks []string // the parent znodes of the locks, which must exist
	// Registration is an ephemeral znode that each session creates. If its route is moved, the
	// session gains or loses a znode in the replicated tree without a request.
	Registration string
	// Reads lists the paths that it reads while it holds a lock. An agent can serve them from its
	// cache, but the response must not keep the client connected beyond its lease.
	Reads []string

	// Draining makes it finish its current lock request, and start no other.
	Draining func() bool
	// OnDrained is called when it is connected, and Draining keeps it from starting a request.
	OnDrained func()
	// OnHold is called when it starts or resumes acting as a holder, with the server's address.
	OnHold func(server string, resumed bool)

	conn     atomic.Pointer[zkConn] // the latest connection, which the Ledger also reads
	server   string                 // the address of conn
	requests int                    // the number of lock requests so far
	request  *zkRequest             // nil between lock requests
}

// zkRequest is the state of one lock request, which outlives connections but not its session.
type zkRequest struct {
	lock, prefix string
	znode        string    // the path of the request's znode; empty until it has been listed
	token        int64     // valid once znode is set
	holding      *holding  // nil until the lock is granted
	releaseAt    time.Time // valid once holding is set
}

// Run takes one lock after another, until ctx is canceled.
func (z *ZooKeeperContender) Run(ctx context.Context) {
	const minBackoff = 100 * time.Millisecond
	session, backoff := zkclient.Session{Timeout: z.SessionTimeout}, minBackoff
	for ; ctx.Err() == nil; sleep(ctx, upTo(z.Rand, backoff)) {
		z.server = pick(z.Rand, z.Servers...)
		conn, err := dialZooKeeper(ctx, z.Dial, z.server, session)
		switch {
		case err == nil:
			z.useConnection(ctx, conn)
			session, backoff = conn.Session(), minBackoff
		case errors.Is(err, zkclient.ErrExpired):
			z.endRequest()
			session = zkclient.Session{Timeout: z.SessionTimeout}
		default:
			backoff = min(2*backoff, z.MaxBackoff)
		}
	}
}

// useConnection continues the lock requests on conn, until it is lost.
func (z *ZooKeeperContender) useConnection(ctx context.Context, conn *zkConn) {
	defer conn.Close()
	z.conn.Store(conn)
	if q := z.request; q != nil && q.holding != nil && q.holding.active() {
		z.Ledger.resume(q.holding)
		z.OnHold(z.server, true)
	}
	if z.Rand.IntN(2) == 0 { // Curator starts each connection with this request
		conn.Do(ctx, jute.NodeOp{Op: jute.OpGetData, Path: "/zookeeper/config", Watch: true})
	}
	conn.create(ctx, z.Registration, ephemeral)
	for conn.Lost() == nil && ctx.Err() == nil {
		ok := true
		switch q := z.request; {
		case q == nil:
			conn.idle(ctx, upTo(z.Rand, 4*time.Second))
			z.beginRequest()
		case q.holding == nil:
			ok = z.advanceInQueue(ctx, conn, q)
		case time.Now().Before(q.releaseAt):
			z.work(ctx, conn, q)
		default:
			ok = z.release(ctx, conn, q)
		}
		if !ok {
			conn.idle(ctx, time.Second)
		}
	}
}

func (z *ZooKeeperContender) beginRequest() {
	if z.Draining() {
		z.OnDrained()
		return
	}
	z.requests++
	z.request = &zkRequest{
		lock: pick(z.Rand, z.Locks...), prefix: fmt.Sprintf("%s-%d__lock__", z.Name, z.requests),
	}
}

func (z *ZooKeeperContender) endRequest() {
	if q := z.request; q != nil && q.holding != nil {
		z.Ledger.end(q.holding)
	}
	z.request = nil
}

// advanceInQueue lists the lock's queue, and takes the next step toward its head. It finds its
// znode by the prefix, because the response to the create can be lost. It returns false if a
// request fails.
func (z *ZooKeeperContender) advanceInQueue(ctx context.Context, conn *zkConn, q *zkRequest) bool {
	reply := conn.Do(ctx, jute.NodeOp{Op: jute.OpGetChildren, Path: q.lock})
	if !reply.OK() {
		return false
	}
	queue := jute.NewDecoder(reply.Body).Strings()
	slices.SortFunc(queue, func(a, b string) int { return strings.Compare(sequence(a), sequence(b)) })
	at := slices.IndexFunc(queue, func(name string) bool { return strings.HasPrefix(name, q.prefix) })
	switch {
	case at < 0:
		reply = conn.create(ctx, q.lock+"/"+q.prefix, ephemeralSequential)
		return reply.OK()
	case q.znode != q.lock+"/"+queue[at]:
		return q.readToken(ctx, conn, q.lock+"/"+queue[at])
	case at > 0:
		return awaitChange(ctx, conn, q.lock+"/"+queue[at-1])
	}
	z.beginHolding(q)
	return true
}

// sequence returns the ten digits that end the name of a sequential znode.
func sequence(name string) string { return name[len(name)-10:] }

func (q *zkRequest) readToken(ctx context.Context, conn *zkConn, znode string) bool {
	reply := conn.Do(ctx, jute.NodeOp{Op: jute.OpExists, Path: znode})
	var stat jute.Stat
	if !reply.OK() || stat.Decode(jute.NewDecoder(reply.Body)) != nil {
		return false
	}
	q.znode, q.token = znode, stat.Czxid
	return true
}

// awaitChange watches a znode, and waits until any watch fires or the connection is lost. It
// returns false if it cannot set the watch on an existing znode.
func awaitChange(ctx context.Context, conn *zkConn, znode string) bool {
	reply := conn.Do(ctx, jute.NodeOp{Op: jute.OpGetData, Path: znode, Watch: true})
	for reply.OK() && conn.Lost() == nil && ctx.Err() == nil {
		if conn.idle(ctx, time.Minute) {
			break
		}
	}
	return reply.OK() || reply.Code == jute.CodeNoNode
}

func (z *ZooKeeperContender) beginHolding(q *zkRequest) {
	q.releaseAt = time.Now()
	if !z.Draining() {
		q.releaseAt = q.releaseAt.Add(upTo(z.Rand, z.MaxHold))
	}
	q.holding = &holding{
		Lock: q.lock, Token: q.token, client: z.Name + " at " + z.server,
		active: func() bool { return z.conn.Load().Lost() == nil && time.Now().Before(q.releaseAt) },
	}
	z.Ledger.begin(q.holding)
	z.OnHold(z.server, false)
}

// work holds the lock for a while, and sometimes reads.
func (z *ZooKeeperContender) work(ctx context.Context, conn *zkConn, q *zkRequest) {
	conn.idle(ctx, time.Until(q.releaseAt))
	if z.Rand.IntN(2) == 0 {
		conn.Do(ctx, jute.NodeOp{
			Op: pick(z.Rand, jute.OpExists, jute.OpGetChildren), Path: pick(z.Rand, z.Reads...),
			Watch: z.Rand.IntN(2) == 0,
		})
	}
}

func (z *ZooKeeperContender) release(ctx context.Context, conn *zkConn, q *zkRequest) bool {
	reply := conn.Do(ctx, jute.NodeOp{Op: jute.OpDelete, Path: q.znode, Version: -1})
	if !reply.OK() && reply.Code != jute.CodeNoNode {
		return false
	}
	// A create from the previous connection can be applied after the new one has listed the queue.
	// The request then has a second znode.
	reply = conn.Do(ctx, jute.NodeOp{Op: jute.OpGetChildren, Path: q.lock})
	if !reply.OK() {
		return false
	}
	for _, name := range jute.NewDecoder(reply.Body).Strings() {
		if strings.HasPrefix(name, q.prefix) {
			q.znode = q.lock + "/" + name
			return true
		}
	}
	z.endRequest()
	return true
}
