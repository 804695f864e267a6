package coord

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/strata-coord/strata/coord/lock"
	"github.com/strata-coord/strata/internal/agent/agentconn"
	"github.com/strata-coord/strata/internal/testkit/history"
	"github.com/strata-coord/strata/session"
	"github.com/strata-coord/strata/tiers"
)

// The workload writes to a strong route, and to a readonly route that agents cache.
var (
	strongPaths = []string{"/r0", "/r1"}
	cachedPaths = []string{"/config/c0", "/config/c1", "/config/c2"}
)

// agentApp is the application of one agent process.
type agentApp struct {
	w    *agentWorkload
	p    agentAPI
	name string
	// tiers holds a history client per path for reads and watches. They are separate because events
	// from different caches are unordered, and a failover may coalesce events.
	tiers map[string]*history.Client
	// writers holds separate history clients for writes, because a rejected write does not report
	// the zxid at which it was evaluated.
	writers map[string]*history.Client

	mu sync.Mutex
	// seen is the highest zxid that each session has observed. Guarded by mu.
	seen map[tiers.SessionID]tiers.Zxid
}

func newAgentApp(a *agentHost, p agentAPI, life int) *agentApp {
	name := fmt.Sprintf("%s.%d", a.name, life)
	u := &agentApp{
		w: a.w, p: p, name: name,
		tiers: make(map[string]*history.Client),
		seen:  make(map[tiers.SessionID]tiers.Zxid), writers: make(map[string]*history.Client),
	}
	for _, path := range slices.Concat(strongPaths, cachedPaths) {
		t := p.Tier()
		if slices.Contains(cachedPaths, path) {
			t = hiddenSessionTier{t}
		}
		u.tiers[path] = a.w.rec.Client(name, name+" watches "+path, t)
		u.writers[path] = a.w.rec.Client(name, name, t)
	}
	return u
}

// leave records that the agent and its watches have stopped.
func (u *agentApp) leave() {
	for _, t := range u.tiers {
		t.Leave()
	}
}

// hiddenSessionTier takes the reader's session from the context, which hides it from the history.
// The history checker expects stronger session guarantees than a readonly route gives.
// agentApp.checkRead checks them instead.
type hiddenSessionTier struct{ tiers.Tier }

type sessionKey struct{}

func (s hiddenSessionTier) Read(ctx context.Context, q tiers.Query) (tiers.View, error) {
	if id, ok := ctx.Value(sessionKey{}).(tiers.SessionID); ok {
		q.Session = id
	}
	return s.Tier.Read(ctx, q)
}

// noteSeen records that a session has observed zxid z.
func (u *agentApp) noteSeen(id tiers.SessionID, z tiers.Zxid) {
	u.mu.Lock()
	u.seen[id] = max(u.seen[id], z)
	u.mu.Unlock()
}

// minZxid returns the lowest zxid that a read in the session may return. Requests without a session
// are ordered with those of every session.
func (u *agentApp) minZxid(id tiers.SessionID) tiers.Zxid {
	u.mu.Lock()
	defer u.mu.Unlock()
	z := max(u.seen[id], u.seen[0])
	if id == 0 {
		for _, x := range u.seen {
			z = max(z, x)
		}
	}
	return z
}

func newest(s *tiers.Stat) tiers.Zxid { return max(s.Czxid, s.Mzxid, s.Pzxid) }

// active reports whether the application should continue.
func (u *agentApp) active(ctx context.Context) bool {
	return ctx.Err() == nil && u.w.writing.Err() == nil
}

// Session returns the agent's shared session.
func (u *agentApp) Session(ctx context.Context) (*session.Session, error) { return u.p.Session(ctx) }

// pickSession randomly returns the agent's session ID or 0.
func (u *agentApp) pickSession(ctx context.Context, r *rand.Rand) tiers.SessionID {
	if r.IntN(2) == 0 {
		return 0
	}
	s, err := u.Session(ctx)
	if err != nil {
		return 0
	}
	return s.ID()
}

// submit commits ops. An unknown outcome is a violation while the agent is running.
func (u *agentApp) submit(
	ctx context.Context, id tiers.SessionID, ops ...tiers.Op,
) (tiers.Receipt, error) {
	u.w.busy.Add(1)
	defer u.w.busy.Add(-1)
	if !u.active(ctx) { // see agentWorkload.checkConvergence
		return tiers.Receipt{}, tiers.ErrClosed
	}
	r, err := tiers.Do(context.WithoutCancel(ctx), u.writers[ops[0].Path],
		tiers.Txn{Session: id, Ops: ops})
	if errors.Is(err, tiers.ErrUnknownOutcome) && ctx.Err() == nil {
		u.w.violation("unknown outcome: write by %s to %s: %v", u.name, ops[0].Path, err)
	}
	if err == nil {
		u.w.done[writeCount].Add(1)
		u.noteSeen(id, r.Zxid)
	}
	return r, err
}

// set returns a write of a unique value. It is conditional because an unconditional write with a
// lost response would have an unknown version.
func (u *agentApp) set(path string, version int32) tiers.Op {
	return tiers.Op{
		Kind: tiers.OpSetData, Path: path, Version: version,
		Data: fmt.Appendf(nil, "%s.%d", u.name, u.w.payloads.Add(1)),
	}
}

// write records reads and writes on the strong route in the history.
func (u *agentApp) write(ctx context.Context, r *rand.Rand) {
	for u.active(ctx) {
		id, path := u.pickSession(ctx, r), strongPaths[r.IntN(len(strongPaths))]
		q := tiers.Query{Path: path, Want: tiers.WantData, Session: id}
		if v, err := u.tiers[path].Read(ctx, q); err == nil {
			u.noteSeen(id, newest(&v.Stat))
			_, _ = u.submit(ctx, id, u.set(path, v.Stat.Version)) // the history records the result
		}
		pause(ctx, time.Duration(r.Int64N(int64(600*time.Millisecond))))
	}
}

// configure reads cached znodes and occasionally writes them.
func (u *agentApp) configure(ctx context.Context, r *rand.Rand) {
	for u.active(ctx) {
		id, i := u.pickSession(ctx, r), r.IntN(len(cachedPaths))
		v, err := u.checkRead(ctx, id, cachedPaths[i])
		if err == nil && r.IntN(4) == 0 {
			ops := []tiers.Op{u.set(cachedPaths[i], v.Stat.Version)}
			if i > 0 && r.IntN(2) == 0 {
				if v, err := u.checkRead(ctx, id, cachedPaths[0]); err == nil {
					ops = append(ops, u.set(cachedPaths[0], v.Stat.Version))
				}
			}
			if got, err := u.submit(ctx, id, ops...); err == nil {
				for i := range ops {
					u.w.acks.note(ops[i].Path, got.Zxid)
				}
			}
		}
		pause(ctx, time.Duration(r.Int64N(int64(150*time.Millisecond))))
	}
}

// checkRead reads a cached znode. It checks that the session's zxid does not decrease, and that the
// reported staleness covers every acknowledged write that the result lacks.
func (u *agentApp) checkRead(
	ctx context.Context, id tiers.SessionID, path string,
) (tiers.View, error) {
	minZxid := u.minZxid(id)
	v, err := u.tiers[path].Read(context.WithValue(ctx, sessionKey{}, id),
		tiers.Query{Path: path, Want: tiers.WantData})
	if err != nil {
		return v, err
	}
	u.w.done[readCount].Add(1)
	// An offline agent serves its cache even if that lacks a change that the session has seen.
	conn := agentconn.Of(u.p) // nil if an injected bug wraps the agent's tier
	offline := v.Unchecked && conn != nil && conn.Offline()
	if v.Zxid < minZxid && !offline {
		u.w.violation("zxid decreased: %s, session %v, read %s at zxid %v, want at least %v",
			u.name, id, path, v.Zxid, minZxid)
	}
	u.noteSeen(id, newest(&v.Stat))
	if a := u.w.acks.before(path, time.Now().Add(-v.Staleness)); a.zxid > v.Stat.Mzxid {
		u.w.violation("staleness understated: %s read %s at mzxid %v with staleness %v, but %v was acknowledged %v ago",
			u.name, path, v.Stat.Mzxid, v.Staleness, a.zxid, time.Since(a.at))
	}
	return v, nil
}

// lock repeatedly acquires and releases a lock that all agents share.
func (u *agentApp) lock(ctx context.Context, r *rand.Rand) {
	for u.active(ctx) {
		held, err := lock.New(u, "/locks/one").Acquire(ctx)
		if err != nil {
			if ctx.Err() == nil && u.w.steady {
				u.w.violation("Acquire failed: %s: %v", u.name, err)
			}
			pause(ctx, 100*time.Millisecond)
			continue
		}
		endGrant := u.w.rec.Grant("one", u.name, held.Token())
		u.w.done[grantCount].Add(1)
		select {
		case <-time.After(time.Duration(r.Int64N(int64(400 * time.Millisecond)))):
		case <-held.Context().Done():
			if ctx.Err() == nil && u.w.steady {
				u.w.violation("lock lost: %s: %v", u.name, context.Cause(held.Context()))
			}
		}
		endGrant()
		release, cancel := context.WithTimeout(context.WithoutCancel(ctx), 10*time.Second)
		_ = held.Release(release) // on failure, the session's end releases it
		cancel()
		pause(ctx, time.Duration(r.Int64N(int64(200*time.Millisecond))))
	}
}

// recordLeases records the SafeUntil times of the agent's own session, which must never move.
func (u *agentApp) recordLeases(ctx context.Context, _ *rand.Rand) {
	var last *session.Session
	for ctx.Err() == nil {
		if last != nil && errors.Is(context.Cause(last.Context()), tiers.ErrSessionMoved) {
			u.w.violation("session stolen: shared session %v of %s", last.ID(), u.name)
		}
		if s, err := u.Session(ctx); err == nil {
			last = s
			u.w.leaseChecker.note(u.name, s.ID(), u.p.Sessions().SafeUntil(s.ID()))
		}
		pause(ctx, 200*time.Millisecond)
	}
}

// watchFollower rereads a znode only when its watch fires, so a lost event leaves it stale.
type watchFollower struct {
	u        *agentApp
	path     string
	notified chan struct{} // capacity 1

	mu   sync.Mutex
	seen tiers.Zxid // guarded by mu
}

// Notify implements tiers.Watcher.
func (f *watchFollower) Notify(tiers.Event) {
	select {
	case f.notified <- struct{}{}:
	default:
	}
}

func (f *watchFollower) run(ctx context.Context) {
	for ctx.Err() == nil {
		v, err := f.u.tiers[f.path].Read(ctx, tiers.Query{
			Path: f.path, Want: tiers.WantData,
			Watch: &tiers.WatchSpec{Watcher: f, Scope: tiers.ScopeData},
		})
		if err != nil || !v.Armed {
			pause(ctx, 100*time.Millisecond)
			continue
		}
		f.mu.Lock()
		f.seen = v.Stat.Mzxid
		f.mu.Unlock()
		select {
		case <-f.notified:
		case <-ctx.Done():
		}
	}
}

// last returns the mzxid of the latest read.
func (f *watchFollower) last() tiers.Zxid {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.seen
}
