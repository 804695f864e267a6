// Package clustertest holds the in-memory fixtures for tests. A [Cluster] is one tree, its session
// table, and nodes that open sessions on demand, without replication or a network. A [Machine] is a
// simulated host for a real member or agent; package coord/coordtest builds whole clusters on it.
package clustertest

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/tiers/tiertest/memtier"
)

// Cluster is an in-memory tree with a session table. Requests to the embedded Tier bypass the
// table, so ephemeral znodes must be created through Sessions.Tier or a [Node].
type Cluster struct {
	*memtier.Tier
	// Sessions limits session timeouts to between one second and one minute.
	Sessions *memtier.Sessions
}

// New returns a cluster. The caller must call Stop. Most tests use [Run] instead.
func New(o memtier.Options) *Cluster {
	tree := memtier.New(o)
	return &Cluster{Tier: tree, Sessions: memtier.NewSessions(tree, time.Second, time.Minute)}
}

// Stop stops the session table and closes the tree.
func (c *Cluster) Stop() {
	c.Sessions.Stop()
	c.Close()
}

// Run calls test with a new cluster in a synctest bubble, which may last two days of fake time. It
// fails the test if a watch or a goroutine is leaked. Watches are counted when test returns, before
// t.Cleanup functions run.
func Run(t *testing.T, o memtier.Options, test func(*testing.T, *Cluster)) {
	t.Helper()
	faketime.TestWithin(t, 48*time.Hour, func(t *testing.T) {
		c := New(o)
		defer c.Stop()
		test(t, c)
		synctest.Wait()
		if _, _, watches := c.WatchStats(); watches != 0 {
			t.Errorf("%d watches leaked", watches)
		}
	})
}

// Advance lets d of fake time pass and waits until all other goroutines in the bubble are blocked.
func Advance(d time.Duration) {
	<-time.After(d)
	synctest.Wait()
}
