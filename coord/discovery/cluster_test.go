package discovery_test

import (
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/strata-coord/strata/coord/discovery"
	"github.com/strata-coord/strata/internal/testkit/clustertest"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/tiertest/memtier"
)

const service = "/services/api"

// eventualContract, like the eventual tier's, has no multi-operation or conditional transactions.
var eventualContract = tiers.Contract{Tier: "eventual", Ephemeral: true, MinorityWritable: true}

// cluster adds helpers for discovery tests to the shared fixture.
type cluster struct {
	*clustertest.Cluster
	t *testing.T

	foreignSessions atomic.Int64 // see put
}

// withCluster runs f in parallel on fake time, once with the full contract and once with
// eventualContract, and checks for leaked goroutines and watches.
func withCluster(t *testing.T, f func(t *testing.T, c *cluster)) {
	t.Helper()
	t.Parallel()
	for _, o := range []memtier.Options{{Contract: memtier.Full},
		{Contract: eventualContract, Mounts: []string{"/services"}}} {
		t.Run(o.Contract.Tier, func(t *testing.T) {
			t.Parallel()
			clustertest.Run(t, o, func(t *testing.T, c *clustertest.Cluster) {
				f(t, &cluster{Cluster: c, t: t})
			})
		})
	}
}

// member is a discovery.Node.
type member struct{ *clustertest.Node }

func (c *cluster) member() *member { return &member{c.NewNode()} }

// memberWith returns a member that sends its requests to tier.
func (c *cluster) memberWith(tier tiers.Tier) *member {
	m := c.member()
	m.Backend = tier
	return m
}

func advance(d time.Duration) { clustertest.Advance(d) }

func (c *cluster) watch(t *testing.T) *discovery.Watcher {
	t.Helper()
	w, err := discovery.Watch(t.Context(), c.member(), service)
	if err != nil {
		t.Fatal(err)
	}
	return w
}

func (m *member) register(t *testing.T, i discovery.Instance) *discovery.Registration {
	t.Helper()
	r, err := discovery.Register(t.Context(), m, service, i)
	if err != nil {
		t.Fatal(err)
	}
	return r
}

func unregister(t *testing.T, r *discovery.Registration) {
	t.Helper()
	if err := r.Close(); err != nil {
		t.Error(err)
	}
}

// instanceIDs waits for pending events, and returns the IDs of w's instances, separated by spaces.
func instanceIDs(w *discovery.Watcher) string {
	synctest.Wait()
	var all []string
	for _, i := range w.Instances() {
		all = append(all, i.ID)
	}
	return strings.Join(all, " ")
}

// wantInstances checks the IDs of w's instances.
func wantInstances(t *testing.T, w *discovery.Watcher, all string) {
	t.Helper()
	if got := instanceIDs(w); got != all {
		t.Errorf("instances = %q, want %q", got, all)
	}
}

func (c *cluster) do(session tiers.SessionID, op tiers.Op) {
	c.t.Helper()
	if _, err := tiers.Do(c.t.Context(), c.Sessions.Tier(), tiers.Txn{Session: session,
		Ops: []tiers.Op{op}}); err != nil {
		c.t.Fatal(err)
	}
}

// create creates an instance's znode as a ZooKeeper client would, and its parents if necessary.
func (c *cluster) create(session tiers.SessionID, name, data string, mode tiers.CreateMode) {
	c.t.Helper()
	for _, p := range []string{"/services", service} {
		_, err := tiers.Do(c.t.Context(), c, tiers.Txn{Ops: []tiers.Op{{Kind: tiers.OpCreate,
			Path: p, ACL: tiers.OpenACL}}})
		if err != nil && !errors.Is(err, tiers.ErrNodeExists) {
			c.t.Fatal(err)
		}
	}
	c.do(session, tiers.Op{Kind: tiers.OpCreate, Path: service + "/" + name, Data: []byte(data),
		Mode: mode, ACL: tiers.OpenACL})
}

func (c *cluster) remove(name string) {
	c.t.Helper()
	c.do(0, tiers.Op{Kind: tiers.OpDelete, Path: service + "/" + name, Version: tiers.AnyVersion})
}
