package agentconn

import (
	"context"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"sync"
	"time"

	"github.com/strata-coord/strata/internal/lease"
	"github.com/strata-coord/strata/internal/retry"
	"github.com/strata-coord/strata/tiers"
)

// offlineSessions lets clients connect to an agent and read its cache while no member is reachable.
// It issues local sessions that no member knows and that own nothing. Once a member is reachable,
// it disconnects these clients. When they reconnect, they resume their cluster session or receive
// one. It also serves read-only clients whose sessions cannot move to the agent's member, until a
// quorum returns.
type offlineSessions struct {
	tiers.SafeSessions // the cluster's session table

	conn   *Conn
	ctx    context.Context
	stop   context.CancelFunc
	work   sync.WaitGroup
	secret [32]byte // HMAC key for the passwords of local sessions

	mu    sync.Mutex
	last  uint64                    // the last tiers.Lease.Grip issued; guarded by mu
	here  map[uint64]offlineSession // offline connections by Lease.Grip; guarded by mu
	ids   map[tiers.SessionID]int   // connections per session; guarded by mu
	waits bool                      // whether disconnectWhenOnline is running; guarded by mu
}

type offlineSession struct {
	session tiers.SessionID
	cut     func(error)
	// needsQuorum is set if a member has failed to attach the session without one.
	needsQuorum bool
}

var (
	_ tiers.SeenSessions     = (*offlineSessions)(nil)
	_ tiers.ReadOnlySessions = (*offlineSessions)(nil)
)

// quorumPollInterval is how often the agent checks whether such a session can be attached.
const quorumPollInterval = 250 * time.Millisecond

// firstOfflineGrip keeps the connection IDs (Lease.Grip) of offline sessions distinct from those
// that the cluster issues, which count from 1.
const firstOfflineGrip = 1 << 63

// maxOfflineTimeout equals the default maximum session timeout of a member.
const maxOfflineTimeout = 40 * time.Second

// errSwitchingClusters does not match tiers.ErrUnavailable, after which a read-only client would
// resume its session.
var errSwitchingClusters = errors.New("cannot resume a session while the agent switches clusters: reconnect")

// serveOffline implements zkhost.Host.ServeOffline.
func (c *Conn) serveOffline(t tiers.Tier, table tiers.SafeSessions) (tiers.Tier, tiers.SafeSessions, func()) {
	v := &offlineSessions{
		SafeSessions: table, conn: c, last: firstOfflineGrip,
		here: make(map[uint64]offlineSession),
		ids:  make(map[tiers.SessionID]int),
	}
	rand.Read(v.secret[:])
	v.ctx, v.stop = context.WithCancel(context.Background())
	return offlineGuardTier{t, v}, v, v.close
}

// close stops the background goroutine.
func (v *offlineSessions) close() {
	v.stop()
	v.work.Wait()
}

// offlinePollInterval is how often a waiting handshake checks whether the agent has gone offline.
const offlinePollInterval = 50 * time.Millisecond

// errNoMember is the result of a handshake that the agent must serve without a member.
var errNoMember = errors.New("no member is reachable")

// atMember performs a handshake at the member. It returns errNoMember as soon as the agent is
// isolated, or if the handshake has failed for lack of a connection.
func (v *offlineSessions) atMember(
	parent context.Context, handshake func(context.Context) (tiers.Lease, error),
) (tiers.Lease, error) {
	conn := v.conn
	if conn.Isolated() && !conn.Client.Cut() { // a cut client fails immediately, with the cause
		return tiers.Lease{}, errNoMember
	}
	var work sync.WaitGroup
	defer work.Wait()
	ctx, cancel := context.WithCancelCause(parent)
	defer cancel(nil)
	work.Go(func() {
		for retry.Sleep(ctx, offlinePollInterval) == nil {
			if conn.Isolated() {
				cancel(errNoMember)
			}
		}
	})
	l, err := handshake(ctx)
	if err != nil && errors.Is(context.Cause(ctx), errNoMember) ||
		retry.Transient(err) && !errors.Is(err, lease.ErrClusterReplaced) &&
			conn.Client.Member() == "" {
		return l, errNoMember
	}
	return l, err
}

// password returns the password of a local session. It changes when the agent switches to another
// cluster, so that the session expires: its client's zxid and watches belong to the previous one.
func (v *offlineSessions) password(id tiers.SessionID) (p [16]byte) {
	mac := hmac.New(sha256.New, v.secret[:])
	generation := v.conn.Tier.Contract("/").Generation
	_ = binary.Write(mac, binary.BigEndian, []int64{int64(id), int64(generation)}) // never fails
	copy(p[:], mac.Sum(nil))
	return p
}

// Open opens a cluster session, or a local one if no member is reachable.
func (v *offlineSessions) Open(
	ctx context.Context, timeout time.Duration, cut func(error),
) (tiers.Lease, error) {
	l, err := v.atMember(ctx, func(ctx context.Context) (tiers.Lease, error) {
		return v.SafeSessions.Open(ctx, timeout, cut)
	})
	if !errors.Is(err, errNoMember) {
		return l, err
	}
	var id [8]byte
	rand.Read(id[:])
	local := tiers.SessionID(binary.BigEndian.Uint64(id[:])>>1 | 1)
	password := v.password(local)
	return v.enter(offlineSession{session: local, cut: cut}, password[:], timeout), nil
}

// Attach resumes a cluster session. If no member can verify it, the client is served offline.
func (v *offlineSessions) Attach(
	ctx context.Context, id tiers.SessionID, password []byte, timeout time.Duration,
	cut func(error),
) (tiers.Lease, error) {
	return v.AttachSeen(ctx, 0, id, password, timeout, cut)
}

// AttachSeen implements tiers.SeenSessions. A member needs the client's zxid to determine whether
// its replica shows everything that the session owns.
func (v *offlineSessions) AttachSeen(
	ctx context.Context, seen tiers.Zxid, id tiers.SessionID, password []byte,
	timeout time.Duration, cut func(error),
) (tiers.Lease, error) {
	own := v.password(id)
	l, err := v.atMember(ctx, func(ctx context.Context) (tiers.Lease, error) {
		if hmac.Equal(own[:], password) {
			return v.SafeSessions.Open(ctx, timeout, cut) // clients accept a new session ID
		}
		if table, ok := v.SafeSessions.(tiers.SeenSessions); ok {
			return table.AttachSeen(ctx, seen, id, password, timeout, cut)
		}
		return v.SafeSessions.Attach(ctx, id, password, timeout, cut)
	})
	if errors.Is(err, lease.ErrClusterReplaced) {
		return l, errSwitchingClusters
	} else if !errors.Is(err, errNoMember) {
		return l, err
	}
	return v.enter(offlineSession{session: id, cut: cut}, password, timeout), nil
}

// AttachReadOnly implements tiers.ReadOnlySessions. Until a quorum returns, the client cannot write.
func (v *offlineSessions) AttachReadOnly(
	_ context.Context, id tiers.SessionID, password []byte, timeout time.Duration, cut func(error),
) (tiers.Lease, error) {
	return v.enter(offlineSession{session: id, cut: cut, needsQuorum: true}, password, timeout), nil
}

// SafeUntil implements tiers.SafeSessions. For a session that is served while no member is
// reachable, the deadline is unknown, because no member has reported whether it owns ephemeral
// znodes.
func (v *offlineSessions) SafeUntil(id tiers.SessionID) time.Time {
	if v.isOffline(id) {
		return lease.Unknown()
	}
	return v.SafeSessions.SafeUntil(id)
}

// enter registers a client connection whose session is not attached at a member.
func (v *offlineSessions) enter(x offlineSession, password []byte, timeout time.Duration) tiers.Lease {
	l := tiers.Lease{ID: x.session, Timeout: min(max(timeout, time.Second), maxOfflineTimeout)}
	copy(l.Password[:], password)
	v.mu.Lock()
	defer v.mu.Unlock()
	v.last++
	l.Grip = v.last
	v.here[l.Grip] = x
	v.ids[l.ID]++
	if !v.waits {
		v.waits = true
		v.work.Go(v.disconnectWhenOnline)
	}
	return l
}

// disconnectWhenOnline disconnects each offline client once the cluster can attach its session. It
// returns when no such client is left.
func (v *offlineSessions) disconnectWhenOnline() {
	for v.conn.Client.Ready(v.ctx) == nil {
		var due []offlineSession
		quorumLost := v.conn.Client.Alone()
		v.mu.Lock()
		for grip, x := range v.here {
			if !x.needsQuorum || !quorumLost {
				due = append(due, x)
				v.remove(grip)
			}
		}
		left := len(v.here) > 0
		v.waits = left
		v.mu.Unlock()
		for _, x := range due {
			x.cut(tiers.ErrSessionMoved)
		}
		if !left || retry.Sleep(v.ctx, quorumPollInterval) != nil {
			return
		}
	}
}

// remove unregisters an offline connection, if it is registered. Callers hold mu.
func (v *offlineSessions) remove(grip uint64) {
	if x, ok := v.here[grip]; ok {
		delete(v.here, grip)
		v.ids[x.session]--
		if v.ids[x.session] == 0 {
			delete(v.ids, x.session)
		}
	}
}

// leave unregisters a client connection that was served from the cache while no member was
// reachable. It returns false if l belongs to a regular cluster session instead.
func (v *offlineSessions) leave(l tiers.Lease) bool {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.remove(l.Grip)
	return l.Grip > firstOfflineGrip
}

// Detach records that a client has disconnected.
func (v *offlineSessions) Detach(l tiers.Lease) {
	if !v.leave(l) {
		v.SafeSessions.Detach(l)
	}
}

// Close closes a session. If its client connected while no member was reachable, only the local
// state is removed, and any session in the cluster expires by its timeout.
func (v *offlineSessions) Close(ctx context.Context, l tiers.Lease) *tiers.Pending {
	if v.leave(l) {
		return tiers.Completed(lease.UnconfirmedClose(), nil)
	}
	return v.SafeSessions.Close(ctx, l)
}

// isOffline reports whether the session has a client here, but is not attached at a member.
func (v *offlineSessions) isOffline(id tiers.SessionID) bool {
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.ids[id] > 0
}
