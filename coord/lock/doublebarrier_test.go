package lock_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/strata-coord/strata/coord/lock"
	"github.com/strata-coord/strata/tiers"
)

// pendingEnter is a call to Enter that runs in the background.
type pendingEnter struct {
	done chan struct{}
	in   *lock.Inside // valid once done is closed
	err  error        // valid once done is closed
}

func enter(ctx context.Context, m *member, count int) *pendingEnter {
	e := &pendingEnter{done: make(chan struct{})}
	go func() {
		defer close(e.done)
		e.in, e.err = lock.NewDoubleBarrier(m, path, count).Enter(ctx)
	}()
	return e
}

// isDone waits until all goroutines are blocked, and reports whether done is closed.
func isDone(done <-chan struct{}) bool {
	synctest.Wait()
	select {
	case <-done:
		return true
	default:
		return false
	}
}

// startLeave calls Leave in the background, and closes done when it returns.
func startLeave(t *testing.T, in *lock.Inside) (done chan struct{}) {
	done = make(chan struct{})
	go func() {
		defer close(done)
		if err := in.Leave(t.Context()); err != nil {
			t.Error(err)
		}
	}()
	return done
}

// enterAll enters a barrier for len(members) participants with all the members.
func enterAll(t *testing.T, members ...*member) (all []*lock.Inside) {
	t.Helper()
	var es []*pendingEnter
	for _, m := range members {
		es = append(es, enter(t.Context(), m, len(members)))
	}
	for _, e := range es {
		<-e.done
		if e.err != nil {
			t.Fatal(e.err)
		}
		all = append(all, e.in)
	}
	return all
}

// expectParticipants checks the children of the barrier.
func (c *cluster) expectParticipants(want ...string) {
	c.t.Helper()
	synctest.Wait()
	view, err := c.Read(c.t.Context(), tiers.Query{Path: path, Want: tiers.WantChildren})
	if err != nil || !slices.Equal(view.Children, want) {
		c.t.Errorf("children of the barrier = %q, %v; want %q", view.Children, err, want)
	}
}

func TestDoubleBarrierEntersAndLeavesTogether(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		a, b := c.member(nil), c.member(nil)
		defer a.Leave()
		defer b.Leave()
		for range 3 {
			ea, eb := enter(t.Context(), a, 3), enter(t.Context(), b, 3)
			if isDone(ea.done) || isDone(eb.done) {
				t.Fatal("Enter returned with only two of three participants")
			}
			ec := enter(t.Context(), b, 3)
			var left []chan struct{}
			for _, e := range []*pendingEnter{ea, eb, ec} {
				if !isDone(e.done) || e.err != nil {
					t.Fatalf("Enter with all three participants is blocked or failed: %v", e.err)
				}
				if e.in.Context().Err() != nil || e.in.State().Phase != lock.Safe {
					t.Errorf("state after Enter = %v, want Safe with a live context", e.in.State())
				}
			}
			for i, e := range []*pendingEnter{ea, eb, ec} {
				for _, done := range left {
					if isDone(done) {
						t.Errorf("Leave returned while %d participants are still inside", 3-i)
					}
				}
				left = append(left, startLeave(t, e.in))
			}
			for i, e := range []*pendingEnter{ea, eb, ec} {
				<-left[i]
				if !errors.Is(context.Cause(e.in.Context()), lock.ErrReleased) {
					t.Errorf("cause after Leave = %v, want ErrReleased",
						context.Cause(e.in.Context()))
				}
				if err := e.in.Leave(t.Context()); err != nil {
					t.Errorf("Leave again = %v, want nil", err)
				}
			}
			c.expectParticipants()
		}
	})
}

func TestDoubleBarrierHonorsDeadlinesAndRejectsInvalidArguments(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		a, b := c.member(nil), c.member(nil)
		defer a.Leave()
		defer b.Leave()
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if _, err := lock.NewDoubleBarrier(a, path, 2).Enter(ctx); !errors.Is(err,
			context.DeadlineExceeded) {
			t.Errorf("Enter without a second participant = %v, want DeadlineExceeded", err)
		}
		c.expectParticipants()
		all := enterAll(t, a, b, b)
		for _, in := range all[:2] {
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			if err := in.Leave(ctx); !errors.Is(err, context.DeadlineExceeded) {
				t.Errorf("Leave before the others = %v, want DeadlineExceeded", err)
			}
		}
		again := startLeave(t, all[0])
		if isDone(again) {
			t.Error("Leave returned while a participant is still inside")
		}
		<-startLeave(t, all[2])
		<-again
		c.expectParticipants()
		if _, err := lock.NewDoubleBarrier(a, path, 0).Enter(t.Context()); !errors.Is(err,
			tiers.ErrBadArguments) {
			t.Errorf("Enter with a count of 0 = %v, want ErrBadArguments", err)
		}
		eventualNode, end := eventualMember()
		defer end()
		if _, err := lock.NewDoubleBarrier(eventualNode, path, 1).Enter(t.Context()); !errors.Is(err,
			tiers.ErrContract) {
			t.Errorf("Enter on an eventual route = %v, want ErrContract", err)
		}
	})
}

func TestDoubleBarrierIgnoresCrashedParticipants(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		a, b, crashing := c.member(nil), c.member(nil), c.member(nil)
		defer a.Leave()
		defer b.Leave()
		// A participant that crashes before the barrier opens no longer counts.
		ctx, cancel := context.WithCancel(t.Context())
		enter(ctx, crashing, 3)
		ea := enter(t.Context(), a, 3)
		synctest.Wait()
		cancel()
		crashing.Leave()
		eb := enter(t.Context(), b, 3)
		if isDone(ea.done) || isDone(eb.done) {
			t.Fatal("Enter counted a crashed participant")
		}
		crashing = c.member(nil)
		third := enter(t.Context(), crashing, 3)
		if !isDone(ea.done) || !isDone(eb.done) || !isDone(third.done) || ea.err != nil ||
			eb.err != nil || third.err != nil {
			t.Fatalf("Enter is blocked or failed: %v, %v, %v", ea.err, eb.err, third.err)
		}
		// A participant that crashes inside the barrier does not block Leave.
		la := startLeave(t, ea.in)
		lb := startLeave(t, eb.in)
		if isDone(la) || isDone(lb) {
			t.Error("Leave returned while a participant is still inside")
		}
		crashing.Leave()
		<-la
		<-lb
		if err := third.in.Leave(t.Context()); !errors.Is(err, lock.ErrLost) {
			t.Errorf("Leave of the crashed participant = %v, want ErrLost", err)
		}
		c.expectParticipants()
		next := enterAll(t, a, b)
		la, lb = startLeave(t, next[0]), startLeave(t, next[1])
		<-la
		<-lb
	})
}

// A "ready" znode remains if all participants of a round crash. It must neither open the barrier
// early nor block the next round.
func TestDoubleBarrierIgnoresStaleReadyZnode(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		a, b := c.member(nil), c.member(nil)
		defer a.Leave()
		defer b.Leave()
		for _, in := range enterAll(t, a) {
			<-startLeave(t, in)
		}
		c.do(0, tiers.Op{Kind: tiers.OpCreate, Path: path + "/ready", ACL: tiers.OpenACL})
		ea := enter(t.Context(), a, 2)
		if isDone(ea.done) {
			t.Fatal("Enter returned with only one of two participants")
		}
		eb := enter(t.Context(), b, 2)
		if !isDone(ea.done) || !isDone(eb.done) || ea.err != nil || eb.err != nil {
			t.Fatalf("Enter is blocked or failed: %v, %v", ea.err, eb.err)
		}
		la, lb := startLeave(t, ea.in), startLeave(t, eb.in)
		<-la
		<-lb
		c.expectParticipants()
	})
}

// In each round, no Enter returns before all participants have called Enter, and no Leave returns
// before all have called Leave.
func TestDoubleBarrierSynchronizesRoundsDespiteLostResponses(t *testing.T) {
	const members, each, rounds = 3, 2, 6
	for seed := range uint64(10) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			withCluster(t, func(t *testing.T, c *cluster) {
				var mu sync.Mutex
				var enterCalls, leaveCalls [rounds]int // guarded by mu
				count := func(of *[rounds]int, round, n int) int {
					mu.Lock()
					defer mu.Unlock()
					of[round] += n
					return of[round]
				}
				var wg sync.WaitGroup
				for i := range uint64(members) {
					m := c.lossyMember(seed, i)
					defer m.Leave()
					for j := range uint64(each) {
						rng := rand.New(rand.NewPCG(seed, 100+10*i+j))
						pause := func() { <-time.After(time.Duration(rng.IntN(500)) * time.Millisecond) }
						wg.Go(func() {
							for round := range rounds {
								pause()
								count(&enterCalls, round, 1)
								in, err := lock.NewDoubleBarrier(m,
									path, members*each).Enter(t.Context())
								if err != nil {
									t.Error(err)
									return
								}
								if n := count(&enterCalls, round, 0); n != members*each {
									t.Errorf("round %d: Enter returned after only %d of %d calls",
										round,
										n, members*each)
								}
								pause()
								count(&leaveCalls, round, 1)
								if err := in.Leave(t.Context()); err != nil {
									t.Error(err)
								}
								if n := count(&leaveCalls, round, 0); n != members*each {
									t.Errorf("round %d: Leave returned after only %d of %d calls",
										round,
										n, members*each)
								}
							}
						})
					}
				}
				wg.Wait()
				<-time.After(time.Minute)
				c.expectParticipants()
			})
		})
	}
}
