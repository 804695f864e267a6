package lock_test

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/strata-coord/strata/coord/lock"
	"github.com/strata-coord/strata/internal/testkit/clustertest"
	"github.com/strata-coord/strata/session"
	"github.com/strata-coord/strata/tiers"
)

func acquire(t *testing.T, m *member) *lock.Held {
	t.Helper()
	held, err := lock.New(m, path).Acquire(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	return held
}

// pendingAcquire is a call to Acquire that runs in the background.
type pendingAcquire struct {
	held *lock.Held
	err  error
	done chan struct{}
}

func wait(ctx context.Context, m *member) *pendingAcquire {
	w := &pendingAcquire{done: make(chan struct{})}
	go func() {
		defer close(w.done)
		w.held, w.err = lock.New(m, path).Acquire(ctx)
	}()
	return w
}

func (w *pendingAcquire) returned() bool {
	synctest.Wait()
	select {
	case <-w.done:
		return true
	default:
		return false
	}
}

func release(t *testing.T, h *lock.Held) {
	t.Helper()
	if err := h.Release(t.Context()); err != nil {
		t.Error(err)
	}
}

func TestAcquireCreatesContenderZnodeAndReleaseDeletesIt(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		m := c.member(nil)
		defer m.Leave()
		held, err := lock.New(m, path, lock.Identifier("worker-1")).Acquire(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		view, err := c.Read(t.Context(), tiers.Query{Path: held.Path(), Want: tiers.WantData})
		if err != nil || string(view.Data) != "worker-1" {
			t.Errorf("data of %s = %q, %v, want worker-1", held.Path(), view.Data, err)
		}
		if view.Stat.EphemeralOwner != m.LastSession().ID() {
			t.Errorf("owner %v, want the session %v",
				view.Stat.EphemeralOwner, m.LastSession().ID())
		}
		if !regexp.MustCompile(`^` + path + `/[0-9a-f]{32}__lock__\d{10}$`).MatchString(held.Path()) {
			t.Errorf("contender = %s, want kazoo's name format", held.Path())
		}
		if held.Token() != int64(view.Stat.Czxid) {
			t.Errorf("token %d, want the creation's zxid %v", held.Token(), view.Stat.Czxid)
		}
		if err := held.Context().Err(); err != nil {
			t.Errorf("context error of a held lock = %v, want nil", err)
		}
		release(t, held)
		release(t, held)
		if err := context.Cause(held.Context()); !errors.Is(err, lock.ErrReleased) {
			t.Errorf("cause after the release: %v, want ErrReleased", err)
		}
		c.expectContenders(0)
		again := acquire(t, m)
		if again.Token() <= held.Token() {
			t.Errorf("token %d after %d, want a higher token", again.Token(), held.Token())
		}
		release(t, again)
	})
}

func TestQueueIsFirstComeFirstServed(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		const n = 20
		members := []*member{c.member(nil), c.member(nil), c.member(nil)}
		var ws []*pendingAcquire
		for i := range n {
			m := members[i%len(members)]
			defer m.Leave()
			ws = append(ws, wait(t.Context(), m))
			c.expectContenders(i + 1)
		}
		last := int64(0)
		for i, w := range ws {
			for j, later := range ws[i:] {
				if later.returned() != (j == 0) {
					t.Fatalf("after %d releases: contender %d acquired: %v", i, i+j, j != 0)
				}
			}
			if w.err != nil {
				t.Fatal(w.err)
			}
			if w.held.Token() <= last {
				t.Errorf("token %d after %d, want a higher token", w.held.Token(), last)
			}
			last = w.held.Token()
			release(t, w.held)
		}
		c.expectContenders(0)
	})
}

// readCounter is a tier that counts reads.
type readCounter struct {
	tiers.Tier
	reads atomic.Int64
}

func (c *readCounter) Read(ctx context.Context, q tiers.Query) (tiers.View, error) {
	c.reads.Add(1)
	return c.Tier.Read(ctx, q)
}

func TestReleaseWakesOneWaiter(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		count := new(readCounter)
		m := c.member(func(inner tiers.Tier) tiers.Tier { count.Tier = inner; return count })
		defer m.Leave()
		first := acquire(t, m)
		ctx, cancel := context.WithCancel(t.Context())
		var ws []*pendingAcquire
		for i := range 20 {
			ws = append(ws, wait(ctx, m))
			c.expectContenders(i + 2)
		}
		count.reads.Store(0)
		release(t, first)
		c.expectContenders(20)
		if n := count.reads.Load(); n != 0 {
			t.Errorf("one release with 20 waiters caused %d reads, want 0", n)
		}
		if !ws[0].returned() || ws[1].returned() {
			t.Error("the release must grant the lock to the first waiter only")
		}
		cancel()
		for _, w := range ws {
			<-w.done
		}
		release(t, ws[0].held)
		c.expectContenders(0)
	})
}

func TestCanceledWaiterLeavesQueue(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		m := c.member(nil)
		defer m.Leave()
		held := acquire(t, m)
		cause := errors.New("shutting down")
		ctx, cancel := context.WithCancelCause(t.Context())
		canceled := wait(ctx, m)
		c.expectContenders(2)
		remaining := wait(t.Context(), m)
		c.expectContenders(3)
		cancel(cause)
		<-canceled.done
		if !errors.Is(canceled.err, cause) {
			t.Errorf("Acquire = %v, want the context's cause", canceled.err)
		}
		c.expectContenders(2)
		if remaining.returned() {
			t.Error("the lock was granted while it was held")
		}
		release(t, held)
		if !remaining.returned() || remaining.err != nil {
			t.Fatalf("Acquire queued after the canceled waiter is blocked or failed: %v",
				remaining.err)
		}
		release(t, remaining.held)
	})
}

func TestTryAcquireFailsWithoutQueueing(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		a, b := c.member(nil), c.member(nil)
		defer a.Leave()
		defer b.Leave()
		held, err := lock.New(a, path).TryAcquire(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		before := c.contenders()
		if _, err := lock.New(b, path).TryAcquire(t.Context()); !errors.Is(err, lock.ErrHeld) {
			t.Errorf("TryAcquire of a held lock = %v, want ErrHeld", err)
		}
		if after := c.contenders(); fmt.Sprint(after) != fmt.Sprint(before) {
			t.Errorf("contenders after TryAcquire = %q, want %q", after, before)
		}
		release(t, held)
		held, err = lock.New(b, path).TryAcquire(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		release(t, held)
	})
}

// hideFirstReadTier omits the children from the first read, as if they were created just after it.
type hideFirstReadTier struct {
	tiers.Tier
	reads atomic.Int64
}

func (h *hideFirstReadTier) Read(ctx context.Context, q tiers.Query) (tiers.View, error) {
	view, err := h.Tier.Read(ctx, q)
	if h.reads.Add(1) == 1 {
		view.Children = nil
	}
	return view, err
}

func TestTryAcquireCleansUpAfterLosingRace(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		a := c.member(nil)
		b := c.member(func(inner tiers.Tier) tiers.Tier { return &hideFirstReadTier{Tier: inner} })
		defer a.Leave()
		defer b.Leave()
		held := acquire(t, a)
		if _, err := lock.New(b, path).TryAcquire(t.Context()); !errors.Is(err, lock.ErrHeld) {
			t.Errorf("TryAcquire = %v, want ErrHeld", err)
		}
		if n := len(c.contenders()); n != 1 {
			t.Errorf("%d contenders after TryAcquire returned, want only the holder", n)
		}
		release(t, held)
	})
}

func TestMutexWaitsForContendersOfOtherClients(t *testing.T) {
	for _, name := range []string{
		"6ba7b8109dad41d180b400c04fd430c8__lock__", "_c_6ba7b810-9dad-41d1-80b4-00c04fd430c8-lock-",
		"lock-",
	} {
		t.Run(name, func(t *testing.T) {
			withCluster(t, func(t *testing.T, c *cluster) {
				m := c.member(nil)
				defer m.Leave()
				release(t, acquire(t, m)) // creates the lock's parent znode
				c.do(0, tiers.Op{Kind: tiers.OpCreate, Path: path + "/unrelated-0000000000",
					ACL: tiers.OpenACL})
				foreign := c.do(0, tiers.Op{Kind: tiers.OpCreate, Path: path + "/" + name,
					Mode: tiers.PersistentSequential, ACL: tiers.OpenACL})
				w := wait(t.Context(), m)
				if w.returned() {
					t.Fatal("the lock was granted ahead of another client's contender")
				}
				if _, err := lock.New(m, path).TryAcquire(t.Context()); !errors.Is(err,
					lock.ErrHeld) {
					t.Errorf("TryAcquire = %v, want ErrHeld", err)
				}
				c.remove(foreign.Results[0].Path)
				if !w.returned() || w.err != nil {
					t.Fatalf("not granted after the other client's release: %v", w.err)
				}
				release(t, w.held)
			})
		})
	}
}

func TestMutexIsExclusiveAcrossCuratorAndDefaultZnodeNames(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		m := c.member(nil)
		defer m.Leave()
		held, err := lock.New(m, path, lock.CuratorNames()).Acquire(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		if !regexp.MustCompile(`/_c_[0-9a-f-]{36}-lock-\d{10}$`).MatchString(held.Path()) {
			t.Errorf("contender = %s, want Curator's name format", held.Path())
		}
		other := wait(t.Context(), m)
		if other.returned() {
			t.Error("two holders with different name formats")
		}
		release(t, held)
		<-other.done
		release(t, other.held)
	})
}

func TestMutexRejectsInvalidPathAndEventualTier(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		m := c.member(nil)
		defer m.Leave()
		for _, bad := range []string{"", "/", "locks/a", "/locks/"} {
			if _, err := lock.New(m, bad).Acquire(t.Context()); !errors.Is(err,
				tiers.ErrBadArguments) {
				t.Errorf("Acquire at %q = %v, want ErrBadArguments", bad, err)
			}
		}
		stale, end := eventualMember()
		defer end()
		var refused *tiers.ContractError
		if _, err := lock.New(stale, path).Acquire(t.Context()); !errors.As(err, &refused) ||
			refused.Tier != "eventual" {
			t.Errorf("Acquire on an eventual tier = %v, want a ContractError", err)
		}
	})
}

func TestMutexExcludesConcurrentContenders(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		var wg sync.WaitGroup
		var tokens []int64 // guarded by the lock under test
		var holders atomic.Int32
		for range 4 {
			m := c.member(nil)
			defer m.Leave()
			for range 5 {
				wg.Go(func() {
					for range 5 {
						held, err := lock.New(m, path).Acquire(t.Context())
						if err != nil {
							t.Error(err)
							return
						}
						if n := holders.Add(1); n != 1 {
							t.Errorf("%d holders, want 1", n)
						}
						tokens = append(tokens, held.Token())
						holders.Add(-1)
						if err := held.Release(t.Context()); err != nil {
							t.Error(err)
						}
					}
				})
			}
		}
		wg.Wait()
		if len(tokens) != 100 {
			t.Fatalf("%d grants, want 100", len(tokens))
		}
		for i := range tokens[1:] {
			if tokens[i+1] <= tokens[i] {
				t.Fatalf("token %d after %d, want a higher token", tokens[i+1], tokens[i])
			}
		}
	})
}

// pausedAtCreate makes a session's lease run out during its create, before any of the session's
// timers fire, as a pause of the process does.
type pausedAtCreate struct {
	tiers.Tier
	renewals *renewals
}

func (p pausedAtCreate) Submit(ctx context.Context, txn tiers.Txn) *tiers.Pending {
	p.renewals.mu.Lock()
	p.renewals.partitioned, p.renewals.last = true, time.Now().Add(-clustertest.SessionTimeout)
	p.renewals.mu.Unlock()
	return p.Tier.Submit(ctx, txn)
}

func TestLockIsNotGrantedAfterLeaseHasRunOut(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		m := c.partitionableMember()
		defer m.Leave()
		m.Backend = pausedAtCreate{m.Backend, m.renewals}
		s, err := m.Session(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		synctest.Wait()
		if _, err := lock.New(s, path).TryAcquire(t.Context()); !errors.Is(err, session.ErrNotRenewed) {
			t.Errorf("TryAcquire = %v, want %v", err, session.ErrNotRenewed)
		}
	})
}
