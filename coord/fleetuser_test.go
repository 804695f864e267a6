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
	"github.com/strata-coord/strata/session"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/tiertest/history"
)

// What a crowd writes: znodes of a strong route, and of a readonly one, which agents have copies
// of.
var (
	crowdRegisters = []string{"/r0", "/r1"}
	crowdConfigs   = []string{"/config/c0", "/config/c1", "/config/c2"}
)

// crowdUser is the programs at one agent, while it lives.
type crowdUser struct {
	w    *crowd
	p    program
	name string
	// tiers are all p's tree, as the history is told of it. There is no order between the events of
	// different copies; and after a move, watchers of all that has changed hear of the latest
	// state.
	tiers map[string]*history.Client
	// rest are the same for writes: a refusal does not show the state that it is as of.
	rest map[string]*history.Client

	mu sync.Mutex
	// seen is what the programs with that session were shown. Guarded by mu.
	seen map[tiers.SessionID]tiers.Zxid
}

func newCrowdUser(a *crowdAgent, p program, life int) *crowdUser {
	name := fmt.Sprintf("%s.%d", a.name, life)
	u := &crowdUser{
		w: a.w, p: p, name: name,
		tiers: make(map[string]*history.Client),
		seen:  make(map[tiers.SessionID]tiers.Zxid), rest: make(map[string]*history.Client),
	}
	for _, path := range slices.Concat(crowdRegisters, crowdConfigs) {
		t := p.Tier()
		if slices.Contains(crowdConfigs, path) {
			t = unsaid{t}
		}
		u.tiers[path] = a.w.rec.Client(name, name+" watches "+path, t)
		u.rest[path] = a.w.rec.Client(name, name, t)
	}
	return u
}

// leave says that the agent ends, and its watches with it.
func (u *crowdUser) leave() {
	for _, t := range u.tiers {
		t.Leave()
	}
}

// unsaid is a tree whose readers' sessions are kept from the history: it expects more of them than
// a readonly route promises. See crowdUser.look.
type unsaid struct{ tiers.Tier }

type sessionKey struct{}

func (s unsaid) Read(ctx context.Context, q tiers.Query) (tiers.View, error) {
	if id, ok := ctx.Value(sessionKey{}).(tiers.SessionID); ok {
		q.Session = id
	}
	return s.Tier.Read(ctx, q)
}

// shown notes what programs with that session have seen.
func (u *crowdUser) shown(id tiers.SessionID, z tiers.Zxid) {
	u.mu.Lock()
	u.seen[id] = max(u.seen[id], z)
	u.mu.Unlock()
}

// least is the state that a reader with that session is to see at least. Who has none counts for
// all, and for whom all count.
func (u *crowdUser) least(id tiers.SessionID) tiers.Zxid {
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

// works tells whether there is more to do.
func (u *crowdUser) works(ctx context.Context) bool {
	return ctx.Err() == nil && u.w.writing.Err() == nil
}

// Session returns the agent's.
func (u *crowdUser) Session(ctx context.Context) (*session.Session, error) { return u.p.Session(ctx) }

// as returns the agent's session, or 0 for programs without one.
func (u *crowdUser) as(ctx context.Context, r *rand.Rand) tiers.SessionID {
	if r.IntN(2) == 0 {
		return 0
	}
	s, err := u.Session(ctx)
	if err != nil {
		return 0
	}
	return s.ID()
}

// submit sends ops, and returns what came of them. An agent that lives always knows that.
func (u *crowdUser) submit(
	ctx context.Context, id tiers.SessionID, ops ...tiers.Op,
) (tiers.Receipt, error) {
	u.w.busy.Add(1)
	defer u.w.busy.Add(-1)
	if !u.works(ctx) { // see crowd.settle
		return tiers.Receipt{}, tiers.ErrClosed
	}
	r, err := tiers.Do(context.WithoutCancel(ctx), u.rest[ops[0].Path],
		tiers.Txn{Session: id, Ops: ops})
	if errors.Is(err, tiers.ErrUnknownOutcome) && ctx.Err() == nil {
		u.w.complain("an unknown outcome: of %s's write to %s: %v", u.name, ops[0].Path, err)
	}
	if err == nil {
		u.w.done[didWrite].Add(1)
		u.shown(id, r.Zxid)
	}
	return r, err
}

// set is a write of what nobody else writes. It is conditional: of others whose answers are lost,
// nobody knows which version they have made.
func (u *crowdUser) set(path string, version int32) tiers.Op {
	return tiers.Op{
		Kind: tiers.OpSetData, Path: path, Version: version,
		Data: fmt.Appendf(nil, "%s.%d", u.name, u.w.payloads.Add(1)),
	}
}

// write reads and writes znodes of a strong route, and has the history judge the answers.
func (u *crowdUser) write(ctx context.Context, r *rand.Rand) {
	for u.works(ctx) {
		id, path := u.as(ctx, r), crowdRegisters[r.IntN(len(crowdRegisters))]
		q := tiers.Query{Path: path, Want: tiers.WantData, Session: id}
		if v, err := u.tiers[path].Read(ctx, q); err == nil {
			u.shown(id, newest(&v.Stat))
			_, _ = u.submit(ctx, id, u.set(path, v.Stat.Version)) // the history judges it
		}
		pause(ctx, time.Duration(r.Int64N(int64(600*time.Millisecond))))
	}
}

// configure looks at znodes that agents have copies of, and writes them now and then.
func (u *crowdUser) configure(ctx context.Context, r *rand.Rand) {
	for u.works(ctx) {
		id, i := u.as(ctx, r), r.IntN(len(crowdConfigs))
		v, err := u.look(ctx, id, crowdConfigs[i])
		if err == nil && r.IntN(4) == 0 {
			ops := []tiers.Op{u.set(crowdConfigs[i], v.Stat.Version)}
			if i > 0 && r.IntN(2) == 0 {
				if v, err := u.look(ctx, id, crowdConfigs[0]); err == nil {
					ops = append(ops, u.set(crowdConfigs[0], v.Stat.Version))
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

// look reads a znode of a readonly route, and judges the answer: by what was acknowledged, and by
// what its reader has seen.
func (u *crowdUser) look(
	ctx context.Context, id tiers.SessionID, path string,
) (tiers.View, error) {
	least := u.least(id)
	v, err := u.tiers[path].Read(context.WithValue(ctx, sessionKey{}, id),
		tiers.Query{Path: path, Want: tiers.WantData})
	if err != nil {
		return v, err
	}
	u.w.done[didRead].Add(1)
	if v.Zxid < least {
		u.w.complain("back in time: %s, with session %v, reads %s in state of %v after it saw %v",
			u.name, id, path, v.Zxid, least)
	}
	u.shown(id, newest(&v.Stat))
	if a := u.w.acks.before(path, time.Now().Add(-v.Staleness)); a.zxid > v.Stat.Mzxid {
		u.w.complain("an age understated: %s reads %s of %v, said to be %v old; %v was acknowledged %v ago", u.name, path, v.Stat.Mzxid, v.Staleness, a.zxid, time.Since(a.at))
	}
	return v, nil
}

// lock takes turns with all others at one lock.
func (u *crowdUser) lock(ctx context.Context, r *rand.Rand) {
	for u.works(ctx) {
		held, err := lock.New(u, "/locks/one").Acquire(ctx)
		if err != nil {
			if ctx.Err() == nil && u.w.steady {
				u.w.complain("no lock: %s: %v", u.name, err)
			}
			pause(ctx, 100*time.Millisecond)
			continue
		}
		over := u.w.rec.Grant("one", u.name, held.Token())
		u.w.done[didLock].Add(1)
		select {
		case <-time.After(time.Duration(r.Int64N(int64(400 * time.Millisecond)))):
		case <-held.Context().Done():
			if ctx.Err() == nil && u.w.steady {
				u.w.complain("a lost lock: of %s: %v", u.name, context.Cause(held.Context()))
			}
		}
		over()
		release, cancel := context.WithTimeout(context.WithoutCancel(ctx), 10*time.Second)
		_ = held.Release(release) // else it ends with the session
		cancel()
		pause(ctx, time.Duration(r.Int64N(int64(200*time.Millisecond))))
	}
}

// rely notes for how long the agent relies on its session, which nobody else can have.
func (u *crowdUser) rely(ctx context.Context, _ *rand.Rand) {
	var last *session.Session
	for ctx.Err() == nil {
		if last != nil && errors.Is(context.Cause(last.Context()), tiers.ErrSessionMoved) {
			u.w.complain("a stolen session: %v of %s itself", last.ID(), u.name)
		}
		if s, err := u.Session(ctx); err == nil {
			last = s
			u.w.promises.note(u.name, s.ID(), u.p.Sessions().SafeUntil(s.ID()))
		}
		pause(ctx, 200*time.Millisecond)
	}
}

// follower is a program that looks at a znode again only when its watch tells it to.
type follower struct {
	u    *crowdUser
	path string
	rung chan struct{} // capacity 1

	mu   sync.Mutex
	seen tiers.Zxid // guarded by mu
}

// Notify implements tiers.Watcher.
func (f *follower) Notify(tiers.Event) {
	select {
	case f.rung <- struct{}{}:
	default:
	}
}

func (f *follower) run(ctx context.Context) {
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
		case <-f.rung:
		case <-ctx.Done():
		}
	}
}

// last is the state that the program has seen.
func (f *follower) last() tiers.Zxid {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.seen
}
