package lock_test

import (
	"context"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/strata-coord/strata/coord/lock"
	"github.com/strata-coord/strata/internal/testkit/longtest"
	"github.com/strata-coord/strata/tiers"
)

func (c *cluster) data(path string) string {
	c.t.Helper()
	view, err := c.Read(c.t.Context(), tiers.Query{Path: path, Want: tiers.WantData})
	if err != nil {
		c.t.Fatal(err)
	}
	return string(view.Data)
}

func (c *cluster) setData(path, data string) {
	c.t.Helper()
	c.do(0, tiers.Op{Kind: tiers.OpSetData, Path: path, Data: []byte(data),
		Version: tiers.AnyVersion})
}

func TestCounterAddsAndRejectsInvalidValues(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		m := c.member(nil)
		defer m.Leave()
		n := lock.NewCounter(m, path)
		if got, err := n.Get(t.Context()); got != 0 || err != nil {
			t.Errorf("Get of a missing counter = %d, %v, want 0", got, err)
		}
		sum := int64(0)
		for _, delta := range []int64{5, -7, 0, 1 << 40} {
			sum += delta
			if got, err := n.Add(t.Context(), delta); got != sum || err != nil {
				t.Errorf("Add(%d) = %d, %v; want %d", delta, got, err, sum)
			}
			if got, err := n.Get(t.Context()); got != sum || err != nil {
				t.Errorf("Get = %d, %v; want %d", got, err, sum)
			}
			if got := c.data(path); got != fmt.Sprint(sum) {
				t.Errorf("stored data = %q, want %d", got, sum)
			}
		}
		if _, err := n.Add(t.Context(), math.MaxInt64); !errors.Is(err, lock.ErrOverflow) {
			t.Errorf("Add beyond 64 bits = %v, want ErrOverflow", err)
		}
		c.setData(path, "1.5")
		if _, err := n.Add(t.Context(), 1); !errors.Is(err, lock.ErrNoCounter) {
			t.Errorf("Add to a non-integer = %v, want ErrNoCounter", err)
		}
		if _, err := n.Get(t.Context()); !errors.Is(err, lock.ErrNoCounter) {
			t.Errorf("Get of a non-integer = %v, want ErrNoCounter", err)
		}
		c.expectContenders(0)
		eventualNode, end := eventualMember()
		defer end()
		if _, err := lock.NewCounter(eventualNode, path).Add(t.Context(), 1); !errors.Is(err,
			tiers.ErrContract) {
			t.Errorf("Add on an eventual route = %v, want ErrContract", err)
		}
	})
}

func TestCounterUsesCuratorEncoding(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		m := c.member(nil)
		defer m.Leave()
		n := lock.NewCounter(m, path, lock.CuratorNames())
		if got, err := n.Add(t.Context(), -2); got != -2 || err != nil ||
			c.data(path) != "\xff\xff\xff\xfe" {
			t.Errorf("Add = %d, %v with stored data %q, want -2 as a big-endian int32",
				got, err, c.data(path))
		}
		if got, err := n.Get(t.Context()); got != -2 || err != nil {
			t.Errorf("Get = %d, %v, want -2", got, err)
		}
		if _, err := n.Add(t.Context(), math.MinInt32); !errors.Is(err, lock.ErrOverflow) {
			t.Errorf("Add beyond 32 bits = %v, want ErrOverflow", err)
		}
		c.setData(path, "12345")
		if _, err := n.Get(t.Context()); !errors.Is(err, lock.ErrNoCounter) {
			t.Errorf("Get of 5 bytes = %v, want ErrNoCounter", err)
		}
	})
}

func TestCounterWatchYieldsEachValue(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		m, other := c.member(nil), c.member(nil)
		defer m.Leave()
		defer other.Leave()
		ctx, cancel := context.WithCancel(t.Context())
		var seen []int64 // owned by the goroutine until done
		done := make(chan struct{})
		go func() {
			defer close(done)
			for n, err := range lock.NewCounter(m, path).Watch(ctx) {
				if err != nil {
					t.Error(err)
				}
				seen = append(seen, n)
			}
		}()
		for range 3 {
			synctest.Wait()
			if _, err := lock.NewCounter(other, path).Add(t.Context(), 2); err != nil {
				t.Fatal(err)
			}
		}
		synctest.Wait()
		cancel()
		<-done
		if fmt.Sprint(seen) != "[0 2 4 6]" {
			t.Errorf("Watch yielded %v, want [0 2 4 6]", seen)
		}
		c.setData(path, "x")
		for _, err := range lock.NewCounter(m, path).Watch(t.Context()) {
			if !errors.Is(err, lock.ErrNoCounter) {
				t.Errorf("Watch of a non-integer = %v, want ErrNoCounter", err)
			}
		}
	})
}

// The delta is applied exactly once, even if another client concurrently writes the same value.
func TestAddWithUnknownOutcomeAppliesOnce(t *testing.T) {
	for _, applies := range []bool{true, false} {
		t.Run(fmt.Sprintf("applies=%v", applies), func(t *testing.T) {
			withCluster(t, func(t *testing.T, c *cluster) {
				other := c.member(nil)
				defer other.Leave()
				for range 2 {
					if _, err := lock.NewCounter(other, path).Add(t.Context(), 1); err != nil {
						t.Fatal(err)
					}
				}
				tier := &lostAddTier{applies: applies, then: func() {
					// Increment the counter as a client that creates no marker znodes would: from 2
					// to 3 if the first Add was dropped, and from 3 to 4 if it was applied.
					c.setData(path, map[bool]string{true: "4", false: "3"}[applies])
				}}
				m := c.member(func(inner tiers.Tier) tiers.Tier { tier.Tier = inner; return tier })
				defer m.Leave()
				if _, err := lock.NewCounter(m, path).Add(t.Context(), 1); err != nil {
					t.Fatal(err)
				}
				if got := c.data(path); got != "4" {
					t.Errorf("counter after two increments from 2 = %s, want 4", got)
				}
				c.expectContenders(0)
			})
		})
	}
}

// lostAddTier reports an unknown outcome for the first Add, after calling then. The Add takes
// effect only if applies is true.
type lostAddTier struct {
	tiers.Tier
	applies     bool
	then        func()
	intercepted atomic.Bool
}

func (d *lostAddTier) Submit(ctx context.Context, txn tiers.Txn) *tiers.Pending {
	if txn.Ops[0].Kind != tiers.OpSetData || d.intercepted.Swap(true) {
		return d.Tier.Submit(ctx, txn)
	}
	if d.applies {
		_, _ = d.Tier.Submit(ctx, txn).Wait(ctx)
	}
	d.then()
	return tiers.Completed(tiers.Receipt{}, &tiers.UnknownOutcomeError{Cause: errLost,
		Write: tiers.WriteID{Member: 1, Incarnation: 2, Number: 3}})
}

// beforeSetTier calls before ahead of every transaction that starts with a setData.
type beforeSetTier struct {
	tiers.Tier
	before func()
}

func (b *beforeSetTier) Submit(ctx context.Context, txn tiers.Txn) *tiers.Pending {
	if txn.Ops[0].Kind == tiers.OpSetData {
		b.before()
	}
	return b.Tier.Submit(ctx, txn)
}

func TestAddDoesNotOverwriteRecreatedCounter(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		reset := sync.OnceFunc(func() {
			c.do(0, tiers.Op{Kind: tiers.OpDelete, Path: path, Version: tiers.AnyVersion})
			c.do(0, tiers.Op{Kind: tiers.OpCreate, Path: path, Data: []byte("100"), ACL: tiers.OpenACL})
		})
		m := c.member(func(inner tiers.Tier) tiers.Tier { return &beforeSetTier{inner, reset} })
		defer m.Leave()
		if sum, err := lock.NewCounter(m, path).Add(t.Context(), 1); sum != 101 || err != nil {
			t.Errorf("Add = %d, %v; want 101", sum, err)
		}
	})
}

func TestAddPausesBetweenConflicts(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		const conflicts = 10
		attempts := 0
		m := c.member(func(inner tiers.Tier) tiers.Tier {
			return &beforeSetTier{inner, func() {
				if attempts++; attempts <= conflicts {
					c.setData(path, "100")
				}
			}}
		})
		defer m.Leave()
		start := time.Now()
		if sum, err := lock.NewCounter(m, path).Add(t.Context(), 1); sum != 101 || err != nil {
			t.Errorf("Add = %d, %v; want 101", sum, err)
		}
		if took := time.Since(start); took == 0 || took > conflicts*250*time.Millisecond {
			t.Errorf("Add took %v, want a pause of at most 250ms after each conflict", took)
		}
	})
}

// Add must not retry, because it can no longer determine whether the first attempt was applied.
func TestAddReportsUnknownOutcomeIfSessionExpires(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		var m *member
		tier := &lostAddTier{applies: true, then: func() {
			c.do(m.LastSession().ID(),
				tiers.Op{Kind: tiers.OpCloseSession})
		}}
		m = c.member(func(inner tiers.Tier) tiers.Tier { tier.Tier = inner; return tier })
		defer m.Leave()
		_, err := lock.NewCounter(m, path).Add(t.Context(), 1)
		var unknown *tiers.UnknownOutcomeError
		if !errors.As(err, &unknown) || unknown.Write.Number != 3 ||
			!errors.Is(err, tiers.ErrSessionExpired) {
			t.Errorf("Add = %v, want an unknown outcome of write 3 and ErrSessionExpired", err)
		}
		if got := c.data(path); got != "1" {
			t.Errorf("counter = %s, want 1", got)
		}
	})
}

// Responses are lost, sessions expire and callers time out. The counter must equal the sum of all
// acknowledged deltas and a subset of the deltas with an unknown outcome.
func TestCounterStaysAccurateUnderRandomFaults(t *testing.T) {
	checked := longtest.SafetySearch(t, "acknowledged additions")
	eachSeed(t, 8, func(t *testing.T, seed uint64) {
		withCluster(t, func(t *testing.T, c *cluster) {
			sum := &counterModel{path: path}
			var wg sync.WaitGroup
			for i := range uint64(4) {
				m := c.partitionableMember()
				m.Backend = newLossy(m.Backend, seed, i)
				defer m.Leave()
				for j := range uint64(3) {
					rng := rand.New(rand.NewPCG(seed, 100+10*i+j))
					wg.Go(func() {
						for range 10 {
							m.renewals.setPartitioned(rng.IntN(3) == 0)
							sum.add(t, m, rng, 1_500)
							<-time.After(time.Duration(rng.IntN(3_000)) * time.Millisecond)
						}
						m.renewals.setPartitioned(false)
					})
				}
			}
			wg.Wait()
			<-time.After(time.Minute)
			recovered := c.member(nil)
			defer recovered.Leave()
			checked.Add("acknowledged additions", sum.check(t, recovered))
			expectCleanup(t, c, path)
		})
	})
}

// counterModel tracks the values that a counter may have.
type counterModel struct {
	path string

	mu           sync.Mutex
	additions    int     // the number of acknowledged deltas; guarded by mu
	acknowledged int64   // their sum; guarded by mu
	open         []int64 // deltas with an unknown outcome; guarded by mu
}

// add adds a random delta, with a random timeout of up to timeout milliseconds.
func (y *counterModel) add(t *testing.T, m lock.Node, rng *rand.Rand, timeout int) {
	delta := rng.Int64N(1<<51) - 1<<50 // large, so that a sum identifies its deltas
	ctx, cancel := context.WithTimeout(t.Context(),
		time.Duration(rng.IntN(timeout))*time.Millisecond)
	defer cancel()
	_, err := lock.NewCounter(m, y.path).Add(ctx, delta)
	y.mu.Lock()
	defer y.mu.Unlock()
	switch {
	case err == nil:
		y.additions++
		y.acknowledged += delta
	case errors.Is(err, tiers.ErrUnknownOutcome):
		y.open = append(y.open, delta)
	case !errors.Is(err, context.DeadlineExceeded):
		t.Error(err)
	}
}

// check compares the counter with the model, and returns the number of additions that this covers.
func (y *counterModel) check(t *testing.T, m lock.Node) int {
	t.Helper()
	got, err := lock.NewCounter(m, y.path).Get(t.Context())
	if errors.Is(err, tiers.ErrUnavailable) {
		longtest.Livenessf(t, "Get after the faults = %v, want the counter's value", err)
		return 0
	}
	y.mu.Lock()
	defer y.mu.Unlock()
	if err != nil || !isSubsetSum(got-y.acknowledged, y.open) {
		t.Errorf("Get = %d, %v, want %d plus a subset of %v", got, err,
			y.acknowledged, y.open)
	}
	return y.additions
}

// isSubsetSum reports whether some subset of addends adds up to sum.
func isSubsetSum(sum int64, addends []int64) bool {
	sums := map[int64]bool{0: true}
	for _, a := range addends {
		next := map[int64]bool{}
		for s := range sums {
			next[s], next[s+a] = true, true
		}
		sums = next
	}
	return sums[sum]
}
