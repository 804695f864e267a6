package lock_test

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/strata-coord/strata/internal/testkit/clustertest"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/tiertest/memtier"
)

const path = "/locks/db/users/shards/00"

// cluster adds helpers for lock tests to the shared fixture.
type cluster struct {
	*clustertest.Cluster
	t *testing.T
}

// withCluster runs f in parallel on fake time, and checks for leaked goroutines and watches.
func withCluster(t *testing.T, f func(t *testing.T, c *cluster)) {
	t.Helper()
	t.Parallel()
	clustertest.Run(t, memtier.Options{}, func(t *testing.T, c *clustertest.Cluster) {
		f(t, &cluster{Cluster: c, t: t})
	})
}

// member is a lock.Node.
type member struct {
	*clustertest.Node
	renewals *renewals // nil unless the member was created by partitionableMember
}

// member returns a new member. If wrap is not nil, it wraps the member's tier.
func (c *cluster) member(wrap func(tiers.Tier) tiers.Tier) *member {
	m := &member{Node: c.NewNode()}
	if wrap != nil {
		m.Backend = wrap(m.Backend)
	}
	return m
}

// partitionableMember returns a member that tracks its session's lease and can be partitioned.
func (c *cluster) partitionableMember() *member {
	m := c.member(nil)
	m.renewals = &renewals{Sessions: c.Sessions}
	m.Table = m.renewals
	return m
}

// renewals is a session table that tracks the lease of one session and can drop its renewals.
type renewals struct {
	*memtier.Sessions
	mu          sync.Mutex
	partitioned bool      // renewals are dropped; guarded by mu
	last        time.Time // guarded by mu
}

func (r *renewals) Open(
	ctx context.Context, timeout time.Duration, cut func(error),
) (tiers.Lease, error) {
	r.mu.Lock()
	r.last = time.Now()
	r.mu.Unlock()
	return r.Sessions.Open(ctx, timeout, cut)
}

func (r *renewals) Touch(id tiers.SessionID) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if !r.partitioned {
		r.last = time.Now()
		r.Sessions.Touch(id)
	}
}

func (r *renewals) SafeUntil(tiers.SessionID) time.Time {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.last.Add(clustertest.SessionTimeout)
}

// setPartitioned starts or stops dropping renewals.
func (r *renewals) setPartitioned(partitioned bool) {
	r.mu.Lock()
	r.partitioned = partitioned
	r.mu.Unlock()
}

// contenders returns the children of the lock in queue order.
func (c *cluster) contenders() []string {
	c.t.Helper()
	view, err := c.Read(c.t.Context(), tiers.Query{Path: path, Want: tiers.WantChildren})
	if err != nil && !errors.Is(err, tiers.ErrNoNode) {
		c.t.Fatal(err)
	}
	return slices.SortedFunc(slices.Values(view.Children),
		func(a, b string) int { return strings.Compare(a[len(a)-10:], b[len(b)-10:]) })
}

// expectContenders waits until all goroutines are blocked, and checks the length of the queue.
func (c *cluster) expectContenders(n int) {
	c.t.Helper()
	synctest.Wait()
	if got := c.contenders(); len(got) != n {
		c.t.Fatalf("%d contenders, want %d: %q", len(got), n, got)
	}
}

func (c *cluster) do(session tiers.SessionID, ops ...tiers.Op) tiers.Receipt {
	c.t.Helper()
	r, err := tiers.Do(c.t.Context(), c.Sessions.Tier(), tiers.Txn{Session: session, Ops: ops})
	if err != nil {
		c.t.Fatal(err)
	}
	return r
}

func (c *cluster) remove(path string) {
	c.t.Helper()
	c.do(0, tiers.Op{Kind: tiers.OpDelete, Path: path, Version: tiers.AnyVersion})
}
