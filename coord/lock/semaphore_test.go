package lock_test

import (
	"context"
	"errors"
	"regexp"
	"slices"
	"testing"
	"testing/synctest"

	"github.com/strata-coord/strata/coord/lock"
	"github.com/strata-coord/strata/tiers"
)

func withWeight(s *lock.Semaphore, weight int) func(context.Context) (*lock.Held, error) {
	return func(ctx context.Context) (*lock.Held, error) { return s.Acquire(ctx, weight) }
}

// children returns the children of path, or nil if it does not exist.
func (c *cluster) children(path string) []string {
	c.t.Helper()
	synctest.Wait()
	view, err := c.Read(c.t.Context(), tiers.Query{Path: path, Want: tiers.WantChildren})
	if err != nil && !errors.Is(err, tiers.ErrNoNode) {
		c.t.Fatal(err)
	}
	return view.Children
}

func (c *cluster) wantChildren(path string, n int) {
	c.t.Helper()
	if got := c.children(path); len(got) != n {
		c.t.Fatalf("%s has %d children, want %d: %q", path, len(got), n, got)
	}
}

// queuePath is the mutex at which the contenders for a semaphore queue, in kazoo's layout.
const queuePath = path + "-__lock__"

func TestSemaphoreServesInOrder(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		count := new(readCounter)
		m := c.member(func(inner tiers.Tier) tiers.Tier { count.Tier = inner; return count })
		defer m.Leave()
		s := lock.NewSemaphore(m, path, 4)
		one := startAcquire(t.Context(), withWeight(s, 1)).mustHold(t)
		three := startAcquire(t.Context(), withWeight(s, 3)).mustHold(t)
		c.wantChildren(path, 4)
		heavy := startAcquire(t.Context(), withWeight(s, 4))
		c.wantChildren(queuePath, 1)
		var light []*pendingAcquire
		for i := range 10 {
			light = append(light, startAcquire(t.Context(), withWeight(s, 1)))
			c.wantChildren(queuePath, 2+i)
		}
		if three.Token() <= one.Token() {
			t.Errorf("token %d after %d, want a higher token", three.Token(), one.Token())
		}
		count.reads.Store(0)
		release(t, three)
		if heavy.returned() || light[0].returned() {
			t.Error("a waiter acquired with three free permits, although the first waiter needs four")
		}
		// Releasing weight 3 deletes three znodes. Only the first waiter reads, at most once per
		// deletion.
		if n := count.reads.Load(); n < 1 || n > 3 {
			t.Errorf("a release made %d reads, want 1 to 3", n)
		}
		release(t, one)
		held := heavy.mustHold(t)
		if light[0].returned() {
			t.Error("more than the capacity is held")
		}
		release(t, held)
		for _, w := range light[:4] {
			release(t, w.mustHold(t))
		}
		for _, w := range light[4:] {
			release(t, w.mustHold(t))
		}
		c.wantChildren(path, 0)
		c.wantChildren(queuePath, 0)
	})
}

func TestSemaphoreLayoutsMatchKazooAndCurator(t *testing.T) {
	for name, x := range map[string]struct {
		opts            []lock.Option
		pool, queuePath string
		permit          string
		foreign         tiers.Op
	}{
		"kazoo": {nil, path, queuePath, `^[0-9a-f]{32}(-1)?$`,
			tiers.Op{Path: path + "/6ba7b8109dad41d180b400c04fd430c8"}},
		"Curator": {[]lock.Option{lock.CuratorNames()}, path + "/leases", path + "/locks",
			`^_c_[0-9a-f-]{36}-lease-\d{10}$`,
			tiers.Op{Path: path + "/leases/_c_6ba7b810-9dad-41d1-80b4-00c04fd430c8-lease-",
				Mode: tiers.PersistentSequential}},
	} {
		t.Run(name, func(t *testing.T) {
			withCluster(t, func(t *testing.T, c *cluster) {
				m := c.member(nil)
				defer m.Leave()
				s := lock.NewSemaphore(m, path, 3, append(x.opts, lock.Identifier("worker-1"))...)
				two := startAcquire(t.Context(), withWeight(s, 2)).mustHold(t)
				c.wantChildren(x.pool, 2)
				for _, child := range c.children(x.pool) {
					if !regexp.MustCompile(x.permit).MatchString(child) {
						t.Errorf("permit = %s, want a match for %s", child, x.permit)
					}
				}
				if view, err := c.Read(t.Context(), tiers.Query{Path: two.Path(),
					Want: tiers.WantData}); err != nil ||
					string(view.Data) != "worker-1" || int64(view.Stat.Czxid) != two.Token() ||
					view.Stat.EphemeralOwner != m.LastSession().ID() {
					t.Errorf("permit %s = %q, %+v, %v, want the holder's identifier, token and session",
						two.Path(), view.Data, view.Stat, err)
				}
				// Another client takes the last permit, using its own name format.
				x.foreign.Kind, x.foreign.ACL = tiers.OpCreate, tiers.OpenACL
				if !x.foreign.Mode.IsSequential() {
					x.foreign.Mode = tiers.Ephemeral
				}
				foreign := c.do(m.LastSession().ID(), x.foreign).Results[0].Path
				w := startAcquire(t.Context(), withWeight(s, 1))
				c.wantChildren(x.queuePath, 1)
				if w.returned() {
					t.Fatal("granted beyond the capacity")
				}
				if _, err := s.TryAcquire(t.Context(), 1); !errors.Is(err, lock.ErrHeld) {
					t.Errorf("TryAcquire while another waits = %v, want ErrHeld", err)
				}
				c.remove(foreign)
				release(t, w.mustHold(t))
				release(t, two)
				c.wantChildren(x.pool, 0)
				c.wantChildren(x.queuePath, 0)
			})
		})
	}
}

func TestSemaphoreTryAcquireFailsWithoutEnoughPermits(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		m := c.member(nil)
		defer m.Leave()
		s := lock.NewSemaphore(m, path, 3)
		held, err := s.TryAcquire(t.Context(), 2)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := s.TryAcquire(t.Context(), 2); !errors.Is(err, lock.ErrHeld) {
			t.Errorf("TryAcquire of more permits than are free = %v, want ErrHeld", err)
		}
		one, err := s.TryAcquire(t.Context(), 1)
		if err != nil {
			t.Fatal(err)
		}
		release(t, held)
		release(t, one)
		c.wantChildren(path, 0)
		c.wantChildren(queuePath, 0)
	})
}

func TestSemaphoreChecksWeightAndCapacity(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		m := c.member(nil)
		defer m.Leave()
		for _, x := range []struct{ capacity, weight int }{{0, 1}, {1, 0}, {1, 2}, {-1, -1},
			{lock.MaxCapacity + 1, 1}} {
			if _, err := lock.NewSemaphore(m, path, x.capacity).Acquire(t.Context(),
				x.weight); !errors.Is(err, tiers.ErrBadArguments) {
				t.Errorf("Acquire(%d) with capacity %d = %v, want ErrBadArguments",
					x.weight, x.capacity, err)
			}
		}
		release(t, startAcquire(t.Context(), withWeight(lock.NewSemaphore(m, path, 3), 1)).mustHold(t))
		view, err := c.Read(t.Context(), tiers.Query{Path: path, Want: tiers.WantData})
		if err != nil || string(view.Data) != "3" {
			t.Errorf("stored capacity = %q, %v, want 3", view.Data, err)
		}
		var differs *lock.CapacityError
		if _, err := lock.NewSemaphore(m, path, 4).Acquire(t.Context(), 1); !errors.As(err,
			&differs) || differs.Kept != 3 || differs.Here != 4 {
			t.Errorf("Acquire with a different capacity = %v, want a CapacityError for 3 and 4",
				err)
		}
		c.wantChildren(queuePath, 0)
		c.do(0, tiers.Op{Kind: tiers.OpSetData, Path: path, Data: []byte("notes"),
			Version: tiers.AnyVersion})
		release(t, startAcquire(t.Context(), withWeight(lock.NewSemaphore(m, path, 4), 1)).mustHold(t))
	})
}

func TestSemaphoreReleasesAllPermitsWhenOneIsDeleted(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		m := c.member(nil)
		defer m.Leave()
		held := startAcquire(t.Context(), withWeight(lock.NewSemaphore(m, path, 3), 3)).mustHold(t)
		c.remove(path + "/" + slices.Max(c.children(path)))
		<-held.Context().Done()
		c.wantChildren(path, 0)
		expectLost(t, held, lock.Deleted)
	})
}

// The first waiter's queue znode is deleted while it waits for a free permit.
func TestSemaphoreWaiterRequeuesAfterZnodeDeletion(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		m := c.member(nil)
		defer m.Leave()
		s := lock.NewSemaphore(m, path, 1)
		first := startAcquire(t.Context(), withWeight(s, 1)).mustHold(t)
		w := startAcquire(t.Context(), withWeight(s, 1))
		c.wantChildren(queuePath, 1)
		turn := c.children(queuePath)[0]
		c.remove(queuePath + "/" + turn)
		w2 := startAcquire(t.Context(), withWeight(s, 1))
		c.wantChildren(path, 1)
		release(t, first)
		<-w2.done
		release(t, w2.mustHold(t))
		<-w.done // it has rejoined the queue
		release(t, w.mustHold(t))
		c.wantChildren(path, 0)
		c.wantChildren(queuePath, 0)
	})
}

func TestCanceledSemaphoreWaitersLeaveQueue(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		m := c.member(nil)
		defer m.Leave()
		s := lock.NewSemaphore(m, path, 2)
		held := startAcquire(t.Context(), withWeight(s, 1)).mustHold(t)
		cause := errors.New("shutting down")
		ctx, cancel := context.WithCancelCause(t.Context())
		w := startAcquire(ctx, withWeight(s, 2))
		c.wantChildren(queuePath, 1)
		behind := startAcquire(ctx, withWeight(s, 1))
		c.wantChildren(queuePath, 2)
		cancel(cause)
		<-w.done
		<-behind.done
		if !errors.Is(w.err, cause) || !errors.Is(behind.err, cause) {
			t.Errorf("Acquire = %v and %v, want the context's cause", w.err, behind.err)
		}
		c.wantChildren(queuePath, 0)
		c.wantChildren(path, 1)
		release(t, startAcquire(t.Context(), withWeight(s, 1)).mustHold(t))
		release(t, held)
	})
}

// The pool is empty when the waiter requests the semaphore's mutex, but the contender ahead of it
// takes the last permit afterwards.
func TestSemaphoreWaiterCountsPermitsTakenWhileItQueued(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		m := c.member(nil)
		defer m.Leave()
		s := lock.NewSemaphore(m, path, 1)
		release(t, startAcquire(t.Context(), withWeight(s, 1)).mustHold(t))
		turn := startAcquire(t.Context(), lock.New(m, queuePath).Acquire).mustHold(t)
		w := startAcquire(t.Context(), withWeight(s, 1))
		c.wantChildren(queuePath, 2)
		c.do(m.LastSession().ID(), tiers.Op{
			Kind: tiers.OpCreate, Path: foreignPermit, Mode: tiers.Ephemeral, ACL: tiers.OpenACL,
		})
		release(t, turn)
		if w.returned() {
			t.Fatalf("Acquire returned %v while the only permit is held, want it to wait", w.err)
		}
		c.remove(foreignPermit)
		release(t, w.mustHold(t))
	})
}

// foreignPermit is a permit of another client, in kazoo's layout.
const foreignPermit = path + "/6ba7b8109dad41d180b400c04fd430c8"

// unreadablePermit fails all reads of foreignPermit with err, unless that is nil.
type unreadablePermit struct {
	tiers.Tier
	err error
}

func (u unreadablePermit) Follow(
	ctx context.Context, q tiers.Query, after *tiers.Pending,
) *tiers.Pending {
	if q.Path == foreignPermit && u.err != nil {
		return tiers.Completed(tiers.Receipt{}, u.err)
	}
	return u.Tier.Follow(ctx, q, after)
}

func TestSemaphoreCountsEphemeralAndUnreadableChildren(t *testing.T) {
	for name, test := range map[string]struct {
		mode          tiers.CreateMode
		readErr, want error
	}{
		"ephemeral":             {tiers.Ephemeral, nil, lock.ErrHeld},
		"protected by an ACL":   {tiers.Ephemeral, tiers.ErrNoAuth, lock.ErrHeld},
		"failed read":           {tiers.Ephemeral, tiers.ErrBadArguments, tiers.ErrBadArguments},
		"deleted since listing": {tiers.Ephemeral, tiers.ErrNoNode, nil},
		"persistent":            {tiers.Persistent, nil, nil},
	} {
		t.Run(name, func(t *testing.T) {
			withCluster(t, func(t *testing.T, c *cluster) {
				m := c.member(func(inner tiers.Tier) tiers.Tier {
					return unreadablePermit{inner, test.readErr}
				})
				defer m.Leave()
				s := lock.NewSemaphore(m, path, 2)
				defer release(t, startAcquire(t.Context(), withWeight(s, 1)).mustHold(t))
				c.do(m.LastSession().ID(), tiers.Op{
					Kind: tiers.OpCreate, Path: foreignPermit, Mode: test.mode, ACL: tiers.OpenACL,
				})
				held, err := s.TryAcquire(t.Context(), 1)
				if !errors.Is(err, test.want) {
					t.Errorf("TryAcquire = %v, want %v", err, test.want)
				}
				if err == nil {
					release(t, held)
				}
			})
		})
	}
}
