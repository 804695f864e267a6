package coord

import (
	"context"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/strata-coord/strata/agent"
	"github.com/strata-coord/strata/coord/internal/sessions"
	nemesis "github.com/strata-coord/strata/internal/testkit/faults"
	"github.com/strata-coord/strata/internal/testkit/history"
	"github.com/strata-coord/strata/session"
	"github.com/strata-coord/strata/tiers"
)

// workloadTimeout is the timeout of every session in an agentWorkload.
const workloadTimeout = 5 * time.Second

// agentWorkload runs applications that read, watch, write, lock and register through agents, and
// records violated guarantees. Use it in a synctest bubble.
type agentWorkload struct {
	c    *testCluster
	n    *nemesis.Nemesis
	rec  *history.Recorder // operations on replicated routes
	seed uint64
	// steady means that members only restart one at a time, so no session or lock may be lost.
	steady  bool
	open    func(context.Context, agent.Config) (agentAPI, error)
	agents  []*agentHost
	clients []*agentClient

	writing      context.Context // canceled before the agents stop, so that all observe the last write
	quiescent    atomic.Bool     // clients no longer move or crash
	payloads     atomic.Int64
	busy         atomic.Int64    // writes in flight
	done         [4]atomic.Int64 // operation counts for the report
	acks         ackLog
	leaseChecker leaseChecker

	mu         sync.Mutex
	violations []string // guarded by mu
}

// Indexes of agentWorkload.done.
const (
	writeCount = iota
	readCount
	grantCount
	attachCount
)

// agentAPI is the part of agent.Agent that the workload uses.
type agentAPI interface {
	Tier() tiers.Tier
	Sessions() tiers.SafeSessions
	Session(ctx context.Context) (*session.Session, error)
	Member() string
	Close() error
}

// violation records a violated guarantee. It is safe for concurrent use.
func (w *agentWorkload) violation(format string, args ...any) {
	w.mu.Lock()
	belowLimit := len(w.violations) < 10
	if belowLimit {
		w.violations = append(w.violations, fmt.Sprintf(format, args...))
	}
	w.mu.Unlock()
	if belowLimit && w.n != nil {
		w.n.Say("VIOLATION "+format, args...)
	}
}

// tune configures a member to report ended sessions to the leaseChecker.
func (w *agentWorkload) tune(c *Config) {
	c.MinSessionTimeout, c.sessionParts = 2*time.Second, func(s *sessions.Config) {
		s.Replicated = sessionEndObserver{s.Replicated, w.leaseChecker.end}
	}
}

// sessionEndObserver wraps a replicated tree and calls onEnd when a session ends.
type sessionEndObserver struct {
	sessions.Replicated
	onEnd func(tiers.SessionID)
}

func (e sessionEndObserver) TreeOf() tiers.Tier { return tiers.TreeOf(e.Replicated) }

func (e sessionEndObserver) OnSessionEnd(f func(tiers.SessionID)) {
	e.Replicated.OnSessionEnd(func(id tiers.SessionID) { e.onEnd(id); f(id) })
}

// corruptionDetector is a log handler that reports a cache checksum failure as a violation. No
// injected fault corrupts a cache.
type corruptionDetector struct {
	slog.Handler
	w    *agentWorkload
	name string
}

func (a corruptionDetector) Enabled(context.Context, slog.Level) bool { return true }

func (a corruptionDetector) Handle(ctx context.Context, r slog.Record) error {
	if r.Message == "cached subtree failed its checksum; reloading it" {
		a.w.violation("corrupt cache: at %s", a.name)
	}
	if a.Handler.Enabled(ctx, r.Level) {
		return a.Handler.Handle(ctx, r)
	}
	return nil
}

func (a corruptionDetector) WithAttrs(as []slog.Attr) slog.Handler {
	return corruptionDetector{a.Handler.WithAttrs(as), a.w, a.name}
}

// agentHost is a machine that runs an agent and its applications. It can be killed and restarted.
type agentHost struct {
	w          *agentWorkload
	name, host string
	rand       *rand.Rand // owned by run

	mu   sync.Mutex
	now  agentAPI           // guarded by mu; nil while the agent is down
	end  context.CancelFunc // guarded by mu; stops the applications
	dead bool               // guarded by mu; prevents a restart
	// followers belong to the current process. Guarded by mu.
	followers []*watchFollower
}

func newAgentHost(w *agentWorkload, i int) *agentHost {
	return &agentHost{
		w: w, name: fmt.Sprint("a", i+1), host: fmt.Sprint("10.9.0.", i+1),
		rand: rand.New(rand.NewPCG(w.seed, uint64(i))),
	}
}

// current returns the running agent, or nil.
func (a *agentHost) current() agentAPI {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.now
}

// kill simulates a power loss.
func (a *agentHost) kill() {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.dead = true
	a.w.c.net.Down(a.host)
	if a.end != nil {
		a.end()
	}
}

// allowRestart lets run start the agent again after kill.
func (a *agentHost) allowRestart() {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.dead = false
}

func (a *agentHost) isDead() bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.dead
}

// run restarts the agent until ctx is done.
func (a *agentHost) run(ctx context.Context) {
	for life := 0; ctx.Err() == nil; life++ {
		if a.isDead() {
			pause(ctx, 50*time.Millisecond)
			continue
		}
		a.w.c.net.Up(a.host)
		a.live(ctx, life)
	}
}

// live runs one agent process and its applications until they are killed or ctx is done.
func (a *agentHost) live(ctx context.Context, life int) {
	members := a.w.c.addresses()
	log := testLogger(a.name)
	if log == nil {
		log = slog.New(slog.DiscardHandler)
	}
	ctx, end := context.WithCancel(ctx)
	defer end()
	a.mu.Lock()
	a.end = end
	a.mu.Unlock()
	var mirrored []string // subtrees cached as a whole; other znodes are cached individually
	if a == a.w.agents[0] {
		mirrored = []string{"/config"}
	}
	p, err := a.w.open(ctx, agent.Config{
		Members: members, Network: a.w.c.net.Host(a.host), SessionTimeout: workloadTimeout,
		Mirror: mirrored, Patience: 5 * time.Minute,
		Logger: slog.New(corruptionDetector{log.Handler(), a.w, a.name}),
	})
	if err != nil {
		if ctx.Err() == nil {
			a.w.violation("agent failed to start: %s: %v", a.name, err)
		}
		return
	}
	u := newAgentApp(a, p, life)
	var work sync.WaitGroup
	for i, run := range []func(context.Context, *rand.Rand){u.write, u.configure, u.lock,
		u.recordLeases} {
		r := rand.New(rand.NewPCG(a.w.seed, a.rand.Uint64()+uint64(i)))
		work.Go(func() { run(ctx, r) })
	}
	var followers []*watchFollower
	for _, path := range slices.Concat(strongPaths, cachedPaths) {
		f := &watchFollower{u: u, path: path, notified: make(chan struct{}, 1)}
		followers = append(followers, f)
		work.Go(func() { f.run(ctx) })
	}
	a.mu.Lock()
	a.now, a.followers = p, followers
	a.mu.Unlock()
	<-ctx.Done()
	a.mu.Lock()
	a.now, a.end, a.followers = nil, nil, nil
	a.mu.Unlock()
	a.w.leaseChecker.close(u.name)
	u.leave()
	if err := p.Close(); err != nil {
		a.w.violation("agent failed to close: %s: %v", a.name, err)
	}
	work.Wait()
}

// ackLog records when writes were acknowledged.
type ackLog struct {
	mu sync.Mutex
	of map[string][]ack // by path, oldest first; guarded by mu
}

type ack struct {
	at   time.Time
	zxid tiers.Zxid
}

func (x *ackLog) note(path string, z tiers.Zxid) {
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.of == nil {
		x.of = make(map[string][]ack)
	}
	x.of[path] = append(x.of[path], ack{time.Now(), z})
}

// before returns the newest write to path that was acknowledged before at.
func (x *ackLog) before(path string, at time.Time) (last ack) {
	x.mu.Lock()
	defer x.mu.Unlock()
	for _, a := range x.of[path] {
		if a.at.Before(at) && a.zxid > last.zxid {
			last = a
		}
	}
	return last
}

// leaseChecker checks that no session expires before the SafeUntil time that its holder received.
type leaseChecker struct {
	violation func(format string, args ...any)

	mu    sync.Mutex
	until map[tiers.SessionID]time.Time // guarded by mu; the latest SafeUntil
	ended map[tiers.SessionID]time.Time // guarded by mu
	of    map[tiers.SessionID]string    // guarded by mu; the holder's name
	// closed lists the holders that may have closed their own sessions. Guarded by mu.
	closed map[string]bool
}

func (x *leaseChecker) init(violation func(string, ...any)) {
	x.violation = violation
	x.until, x.ended = make(map[tiers.SessionID]time.Time), make(map[tiers.SessionID]time.Time)
	x.of, x.closed = make(map[tiers.SessionID]string), make(map[string]bool)
}

// note records a SafeUntil time that a holder received.
func (x *leaseChecker) note(holder string, id tiers.SessionID, until time.Time) {
	x.mu.Lock()
	if x.closed[holder] {
		x.mu.Unlock()
		return
	}
	if until.After(x.until[id]) {
		x.until[id], x.of[id] = until, holder
	}
	ended, release := x.ended[id]
	x.mu.Unlock()
	if release && ended.Before(until) {
		x.violation("session expired early: session %v of %s ended %v before its SafeUntil",
			id, holder, until.Sub(ended))
	}
}

// close records that a holder may close its sessions from now on.
func (x *leaseChecker) close(holder string) {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.closed[holder] = true
	for id, name := range x.of {
		if name == holder {
			delete(x.until, id)
		}
	}
}

// end records that a member has observed the end of a session.
func (x *leaseChecker) end(id tiers.SessionID) {
	x.mu.Lock()
	_, known := x.ended[id]
	if !known {
		x.ended[id] = time.Now()
	}
	early, holder := time.Until(x.until[id]), x.of[id]
	x.mu.Unlock()
	if !known && early > 0 {
		x.violation("session expired early: session %v of %s ended %v before its SafeUntil",
			id, holder, early)
	}
}
