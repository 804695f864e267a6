package lock_test

import (
	"context"
	"errors"
	"testing"

	"github.com/strata-coord/strata/coord/lock"
	"github.com/strata-coord/strata/internal/locknames"
	"github.com/strata-coord/strata/internal/testkit/clustertest"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/tiertest/memtier"
)

type acquireFunc = func(context.Context) (*lock.Held, error)

// namingSchemes has one recipe for each kind of name, with the marker of the Curator recipe that
// can order it, if any.
var namingSchemes = map[string]struct {
	recipe func(lock.Node) acquireFunc
	marker string
}{
	"default mutex":  {func(n lock.Node) acquireFunc { return lock.New(n, path).Acquire }, ""},
	"default reader": {func(n lock.Node) acquireFunc { return lock.NewRW(n, path).RLock }, ""},
	"Curator mutex": {func(n lock.Node) acquireFunc {
		return lock.New(n, path, lock.CuratorNames()).Acquire
	}, "lock-"},
	"Curator latch": {func(n lock.Node) acquireFunc {
		return lock.New(n, path, lock.LatchNames()).Acquire
	}, "latch-"},
	"Curator writer": {func(n lock.Node) acquireFunc {
		return lock.NewRW(n, path, lock.CuratorNames()).Lock
	}, "__WRIT__"},
}

// withNewestLevel is like withCluster. Histories make the tree use the newest feature level.
func withNewestLevel(t *testing.T, f func(t *testing.T, c *cluster)) {
	t.Helper()
	t.Parallel()
	clustertest.Run(t, memtier.Options{Histories: 1}, func(t *testing.T, c *clustertest.Cluster) {
		f(t, &cluster{Cluster: c, t: t})
	})
}

func TestCuratorIsRefusedUnlessItCanOrderTheHolder(t *testing.T) {
	withNewestLevel(t, func(t *testing.T, c *cluster) {
		m := c.member(nil)
		defer m.Leave()
		curator, err := c.Sessions.Open(t.Context(), clustertest.SessionTimeout, func(error) {})
		if err != nil {
			t.Fatal(err)
		}
		request := func(marker string) error {
			create := tiers.Op{
				Kind: tiers.OpCreate, Path: path + "/_c_6ba7b810-9dad-41d1-80b4-00c04fd430c8-" + marker,
				Mode: tiers.EphemeralSequential, ACL: tiers.OpenACL,
			}
			txn := tiers.Txn{Session: curator.ID, Ops: []tiers.Op{create}}
			r, err := c.Sessions.Tier().Submit(t.Context(), txn).Wait(t.Context())
			if err != nil {
				return err
			}
			txn.Ops = []tiers.Op{{Kind: tiers.OpDelete, Path: r.Results[0].Path}}
			_, err = c.Sessions.Tier().Submit(t.Context(), txn).Wait(t.Context())
			return err
		}

		for name, scheme := range namingSchemes {
			held := startAcquire(t.Context(), scheme.recipe(m)).mustHold(t)
			for _, marker := range []string{"lock-", "latch-", "__WRIT__"} {
				want := locknames.ErrMisordered
				if marker == scheme.marker {
					want = nil
				}
				if err := request(marker); !errors.Is(err, want) {
					t.Errorf("request for %s behind a %s = %v, want %v", marker, name, err, want)
				}
			}
			release(t, held)
		}
	})
}

func TestContendersOfEveryNamingSchemeQueueBehindDefaultNames(t *testing.T) {
	withNewestLevel(t, func(t *testing.T, c *cluster) {
		m := c.member(nil)
		defer m.Leave()
		for name, scheme := range namingSchemes {
			held := startAcquire(t.Context(), lock.New(m, path).Acquire).mustHold(t)
			waiter := startAcquire(t.Context(), scheme.recipe(m))
			if waiter.returned() {
				t.Fatalf("%s returned %v while the lock is held, want it to wait", name, waiter.err)
			}
			release(t, held)
			release(t, waiter.mustHold(t))
		}
	})
}
