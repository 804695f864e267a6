package watchers

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/strata-coord/strata/agent"
	"github.com/strata-coord/strata/bench/zk"
	"github.com/strata-coord/strata/coord/data"
	"github.com/strata-coord/strata/coord/discovery"
	"github.com/strata-coord/strata/coord/lock"
	"github.com/strata-coord/strata/session"
)

// maxOpening limits the Go clients of one helper that are starting.
const maxOpening = 32

// goGroup runs a helper's Go clients. Each has its own agent, connection and session.
type goGroup struct {
	assignment
	ledger *ledger
	agents []atomic.Pointer[agent.Agent]
	tasks  sync.WaitGroup
}

func newGoGroup(a assignment, l *ledger) *goGroup {
	return &goGroup{assignment: a, ledger: l, agents: make([]atomic.Pointer[agent.Agent], a.Count)}
}

// run runs the clients until ctx is done.
func (g *goGroup) run(ctx context.Context) {
	opening := make(chan struct{}, maxOpening)
	for i := range g.Count {
		opening <- struct{}{}
		g.tasks.Go(func() { g.runClient(ctx, i, sync.OnceFunc(func() { <-opening })) })
	}
	g.tasks.Wait()
}

// runClient runs client i until ctx is done. It calls started once the client has its znodes.
func (g *goGroup) runClient(ctx context.Context, i int, started func()) {
	defer started()
	config := agent.Config{Members: g.Servers, SessionTimeout: g.Timeout}
	if g.Writers { // each member gets writers, which discover the other members
		config.Members = []string{g.Servers[i%len(g.Servers)]}
	}
	var a *agent.Agent
	if !g.retry(ctx, func() (err error) {
		a, err = agent.Open(ctx, config)
		return err
	}) {
		return
	}
	defer a.Close()
	g.agents[i].Store(a)
	if g.Writers {
		started()
		g.write(ctx, i, a)
		return
	}
	startWatch := sync.OnceFunc(func() {
		started()
		g.tasks.Go(func() { g.retry(ctx, func() error { return g.watch(ctx, i, a) }) })
	})
	for ctx.Err() == nil {
		g.retry(ctx, func() error { return g.useSession(ctx, g.First+i, a, startWatch) })
	}
}

// useSession opens a session, and keeps the znodes of client n in it until it has ended.
func (g *goGroup) useSession(ctx context.Context, n int, a *agent.Agent, ready func()) error {
	s, err := a.Session(ctx)
	if err != nil {
		return err
	}
	alive := s.Context() // closing the agent cancels it
	defer context.AfterFunc(ctx, func() { _ = a.Close() })()
	for alive.Err() == nil {
		g.retry(alive, func() error { return g.holdZnode(alive, n, s, ready) })
	}
	g.ledger.Expired()
	return nil
}

// holdZnode creates the lock or registration of client n, if it has one, and calls ready. It
// returns when ctx is done or the lock is lost.
func (g *goGroup) holdZnode(ctx context.Context, n int, s *session.Session, ready func()) error {
	switch {
	case holdsLock(n):
		held, err := lock.New(s, locksDir+"/"+clientName(n)).Acquire(ctx)
		if err != nil {
			return err
		}
		g.ledger.Created(held.Path(), int64(s.ID()))
		ready()
		<-held.Context().Done()
		g.ledger.revoked(held.Path())
		return held.Release(ctx)
	case registers(n):
		registration, err := discovery.Register(ctx, s, serviceDir(n),
			discovery.Instance{ID: clientName(n), Addr: instanceAddr})
		if err != nil {
			return err
		}
		defer registration.Close()
		g.ledger.Created(serviceDir(n)+"/"+clientName(n), int64(s.ID()))
	}
	ready()
	<-ctx.Done()
	return nil
}

func (g *goGroup) watch(ctx context.Context, i int, a *agent.Agent) error {
	for event, err := range a.Watch(ctx, watchedPath) {
		if err != nil {
			return fmt.Errorf("watch %s: %w", watchedPath, err)
		}
		if event.Kind == data.Present {
			g.ledger.Read(i, event.Value)
		}
	}
	return nil
}

func (g *goGroup) write(ctx context.Context, i int, a *agent.Agent) {
	put := func() error {
		_, err := a.Put(ctx, writtenPath, nil)
		return err
	}
	for g.retry(ctx, put) {
		g.ledger.Wrote(i)
		sleep(ctx, zk.WritePause)
	}
}

// retry calls f until it succeeds, and returns false if ctx is done first.
func (g *goGroup) retry(ctx context.Context, f func() error) bool {
	for ; ctx.Err() == nil; sleep(ctx, pollPeriod) {
		err := f()
		if err == nil {
			return true
		}
		g.ledger.Failed(err)
	}
	return false
}

// members returns the number of clients that are connected to each member.
func (g *goGroup) members() map[string]int {
	counts := make(map[string]int)
	for i := range g.agents {
		if a := g.agents[i].Load(); a != nil {
			counts[a.Member()]++
		}
	}
	return counts
}

// sleep returns after d, or when ctx is done.
func sleep(ctx context.Context, d time.Duration) {
	select {
	case <-time.After(d):
	case <-ctx.Done():
	}
}
