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
	"github.com/strata-coord/strata/session"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/tiertest/history"
)

// crowdTimeout is the timeout of all sessions of a crowd.
const crowdTimeout = 5 * time.Second

// crowd is agents of one cluster, whose programs read, watch, write, lock and register, and write
// down what they were not to see. To be used in a synctest bubble.
type crowd struct {
	c    *lifeCluster
	n    *nemesis.Nemesis
	rec  *history.Recorder // what is read and written on replicated routes
	seed uint64
	// steady: members only restart, one after another, so no session may end, nor a lock be lost.
	steady  bool
	open    func(context.Context, agent.Config) (program, error)
	agents  []*crowdAgent
	clients []*crowdClient

	writing  context.Context // ends before the agents do: what was written last is then seen by all
	calm     atomic.Bool     // clients neither move nor die any more
	payloads atomic.Int64
	busy     atomic.Int64    // writes that are not answered
	done     [4]atomic.Int64 // by what was done, for the story
	acks     acknowledged
	promises promises

	mu    sync.Mutex
	wrong []string // guarded by mu
}

// What crowd.done counts.
const (
	didWrite = iota
	didRead
	didLock
	didMove
)

// program is what an agent offers to its program.
type program interface {
	Tier() tiers.Tier
	Sessions() tiers.SafeSessions
	Session(ctx context.Context) (*session.Session, error)
	Member() string
	Close() error
}

// complain notes what was wrong. It may be called anywhere.
func (w *crowd) complain(format string, args ...any) {
	w.mu.Lock()
	few := len(w.wrong) < 10
	if few {
		w.wrong = append(w.wrong, fmt.Sprintf(format, args...))
	}
	w.mu.Unlock()
	if few && w.n != nil {
		w.n.Say("WRONG "+format, args...)
	}
}

// tune has the members tell of the ends of sessions.
func (w *crowd) tune(c *Config) {
	c.MinSessionTimeout, c.sessionParts = 2*time.Second, func(s *sessions.Config) {
		s.Replicated = endings{s.Replicated, w.promises.end}
	}
}

// endings is a replicated tree that tells of the ends of sessions.
type endings struct {
	sessions.Replicated
	told func(tiers.SessionID)
}

func (e endings) TreeOf() tiers.Tier { return tiers.TreeOf(e.Replicated) }

func (e endings) OnSessionEnd(f func(tiers.SessionID)) {
	e.Replicated.OnSessionEnd(func(id tiers.SessionID) { e.told(id); f(id) })
}

// alarms is a log that must not say that a copy was damaged: nothing here damages any.
type alarms struct {
	slog.Handler
	w    *crowd
	name string
}

func (a alarms) Enabled(context.Context, slog.Level) bool { return true }

func (a alarms) Handle(ctx context.Context, r slog.Record) error {
	if r.Message == "cached subtree failed its checksum; reloading it" {
		a.w.complain("a damaged copy: at %s", a.name)
	}
	if a.Handler.Enabled(ctx, r.Level) {
		return a.Handler.Handle(ctx, r)
	}
	return nil
}

func (a alarms) WithAttrs(as []slog.Attr) slog.Handler {
	return alarms{a.Handler.WithAttrs(as), a.w, a.name}
}

// crowdAgent is a host with an agent and its programs. It lives, and is killed, again and again.
type crowdAgent struct {
	w          *crowd
	name, host string
	rand       *rand.Rand // owned by run

	mu   sync.Mutex
	now  program            // guarded by mu; nil while it is dead
	end  context.CancelFunc // guarded by mu; of the programs
	dead bool               // guarded by mu; it is not to be started
	// followers are programs of the present life that rely on watches. Guarded by mu.
	followers []*follower
}

func newCrowdAgent(w *crowd, i int) *crowdAgent {
	return &crowdAgent{
		w: w, name: fmt.Sprint("a", i+1), host: fmt.Sprint("10.9.0.", i+1),
		rand: rand.New(rand.NewPCG(w.seed, uint64(i))),
	}
}

// program returns the agent that runs; nil while there is none.
func (a *crowdAgent) program() program {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.now
}

// kill ends the agent as a loss of power would.
func (a *crowdAgent) kill() {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.dead = true
	a.w.c.net.Down(a.host)
	if a.end != nil {
		a.end()
	}
}

// revive lets it start again.
func (a *crowdAgent) revive() {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.dead = false
}

func (a *crowdAgent) isDead() bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.dead
}

// run lives until ctx ends.
func (a *crowdAgent) run(ctx context.Context) {
	for life := 0; ctx.Err() == nil; life++ {
		if a.isDead() {
			pause(ctx, 50*time.Millisecond)
			continue
		}
		a.w.c.net.Up(a.host)
		a.live(ctx, life)
	}
}

// live runs the agent once.
func (a *crowdAgent) live(ctx context.Context, life int) {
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
	var whole []string // what is in one copy; of the rest, each znode that is used has its own
	if a == a.w.agents[0] {
		whole = []string{"/config"}
	}
	p, err := a.w.open(ctx, agent.Config{
		Members: members, Network: a.w.c.net.Host(a.host), SessionTimeout: crowdTimeout,
		Mirror: whole, Patience: 5 * time.Minute,
		Logger: slog.New(alarms{log.Handler(), a.w, a.name}),
	})
	if err != nil {
		if ctx.Err() == nil {
			a.w.complain("an agent that does not start: %s: %v", a.name, err)
		}
		return
	}
	u := newCrowdUser(a, p, life)
	var work sync.WaitGroup
	for i, run := range []func(context.Context, *rand.Rand){u.write, u.configure, u.lock, u.rely} {
		r := rand.New(rand.NewPCG(a.w.seed, a.rand.Uint64()+uint64(i)))
		work.Go(func() { run(ctx, r) })
	}
	var followers []*follower
	for _, path := range slices.Concat(crowdRegisters, crowdConfigs) {
		f := &follower{u: u, path: path, rung: make(chan struct{}, 1)}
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
	a.w.promises.close(u.name)
	u.leave()
	if err := p.Close(); err != nil {
		a.w.complain("an agent that does not close: %s: %v", a.name, err)
	}
	work.Wait()
}

// acknowledged is when writes were, by path.
type acknowledged struct {
	mu sync.Mutex
	of map[string][]ack // guarded by mu; in the order of their times
}

type ack struct {
	at   time.Time
	zxid tiers.Zxid
}

func (x *acknowledged) note(path string, z tiers.Zxid) {
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.of == nil {
		x.of = make(map[string][]ack)
	}
	x.of[path] = append(x.of[path], ack{time.Now(), z})
}

// before returns the latest state of path that had been acknowledged before that time.
func (x *acknowledged) before(path string, at time.Time) (last ack) {
	x.mu.Lock()
	defer x.mu.Unlock()
	for _, a := range x.of[path] {
		if a.at.Before(at) && a.zxid > last.zxid {
			last = a
		}
	}
	return last
}

// promises are what holders of sessions were told of their ends.
type promises struct {
	wrong func(format string, args ...any)

	mu    sync.Mutex
	until map[tiers.SessionID]time.Time // guarded by mu; no session ends before by itself
	ended map[tiers.SessionID]time.Time // guarded by mu
	of    map[tiers.SessionID]string    // guarded by mu; whose it is
	// closed are holders that may have ended their sessions. Guarded by mu.
	closed map[string]bool
}

func (x *promises) init(wrong func(string, ...any)) {
	x.wrong = wrong
	x.until, x.ended = make(map[tiers.SessionID]time.Time), make(map[tiers.SessionID]time.Time)
	x.of, x.closed = make(map[tiers.SessionID]string), make(map[string]bool)
}

// note notes what a holder was told.
func (x *promises) note(holder string, id tiers.SessionID, until time.Time) {
	x.mu.Lock()
	if x.closed[holder] {
		x.mu.Unlock()
		return
	}
	if until.After(x.until[id]) {
		x.until[id], x.of[id] = until, holder
	}
	ended, over := x.ended[id]
	x.mu.Unlock()
	if over && ended.Before(until) {
		x.wrong("early end: session %v of %s has ended %v too early", id, holder, until.Sub(ended))
	}
}

// close says that a holder may end its sessions from now on.
func (x *promises) close(holder string) {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.closed[holder] = true
	for id, who := range x.of {
		if who == holder {
			delete(x.until, id)
		}
	}
}

// end notes the end of a session, as a member learns of it.
func (x *promises) end(id tiers.SessionID) {
	x.mu.Lock()
	_, known := x.ended[id]
	if !known {
		x.ended[id] = time.Now()
	}
	early, holder := time.Until(x.until[id]), x.of[id]
	x.mu.Unlock()
	if !known && early > 0 {
		x.wrong("early end: session %v of %s has ended %v too early", id, holder, early)
	}
}
