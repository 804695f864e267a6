//go:build integration || long

package e2e

import (
	"errors"
	"slices"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/go-zookeeper/zk"

	"github.com/strata-coord/strata/internal/testkit/longtest"
)

func TestGoZooKeeperClientWorksWithThreeMembers(t *testing.T) {
	t.Parallel()
	c := startCluster(t, reconfigFlags...)
	testGoClient(t, func() {}, c...)
	removeMember(t, c, c[2])
}

// In addition to the API cases, a client at each member increments an ACL-protected counter. Only
// the leader's client loses its connection, and no increment is lost. Finally, the dead member is
// removed from the cluster.
func TestGoClientSurvivesLeaderCrash(t *testing.T) {
	longtest.Require(t)
	t.Parallel()
	c := startCluster(t, reconfigFlags...)
	leader := c.leader(t)
	rest := c.without(leader)
	connect(t, 10*time.Second, rest[0]).makePath(t, "/tally")
	stop := make(chan struct{})
	var wg sync.WaitGroup
	for i, m := range c {
		k := connect(t, 20*time.Second, slices.Concat(c[i:], c[:i])...)
		authenticate(t, k, m.Name+":secret")
		path := "/tally/" + m.Name
		if _, err := k.Create(path, nil, zk.FlagEphemeral, zk.AuthACL(zk.PermAll)); err != nil {
			t.Fatal(err)
		}
		wg.Go(func() {
			n, err := incrementUntilStopped(k, path, stop)
			_, stat, err2 := k.Exists(path)
			if err := errors.Join(err, err2); err != nil {
				t.Errorf("counter at %s: %v", m.Name, err)
			} else if n == 0 || stat.Version != n || stat.EphemeralOwner != k.SessionID() {
				t.Errorf("counter at %s: %d writes acknowledged, stat = %+v; want that nonzero version and the same owner",
					m.Name, n, stat)
			}
			want := 0
			if m == leader {
				want = 1
			}
			if k.disconnects() != want || k.sessionsLost() != 0 {
				t.Errorf("client at %s lost %d connections and %d sessions, want %d and 0", m.Name,
					k.disconnects(), k.sessionsLost(), want)
			}
		})
	}
	testGoClient(t, func() { leader.signal(t, syscall.SIGKILL) }, rest...)
	close(stop)
	wg.Wait()
	removeMember(t, rest, leader)
}
