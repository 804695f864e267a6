package strong

import (
	"context"
	"log/slog"
	"os"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/strata-coord/strata/internal/testkit/simnet"
	"github.com/strata-coord/strata/tiers"
)

// cluster is a strong tier on a simulated network, with in-memory stores. Its members start and
// stop synchronously. It must be used in a synctest bubble.
type cluster struct{ simCluster[*member] }

type member struct {
	simNode
	tier   *Tier
	stores *Stores       // survive a restart
	touch  time.Duration // Config.TouchInterval of the next start
}

func newCluster(t *testing.T, n int) *cluster { return tunedCluster(t, n, nil) }

func tunedCluster(t *testing.T, n int, tune func(*Config)) *cluster {
	c := &cluster{simCluster[*member]{t: t, net: simnet.New(1), tune: tune}}
	for i := range n {
		log := raft.NewInmemStore()
		c.members = append(c.members, &member{
			simNode: newSimNode(i),
			stores:  &Stores{Log: log, Stable: log, Snapshots: raft.NewInmemSnapshotStore()},
		})
	}
	for _, m := range c.members {
		c.start(m)
	}
	t.Cleanup(func() {
		for _, m := range c.members {
			c.stop(m)
		}
	})
	return c
}

func testLogger() *slog.Logger {
	level := slog.LevelError
	if os.Getenv("STRATA_TEST_LOG") != "" {
		level = slog.LevelDebug
	}
	return slog.New(slog.NewTextHandler(os.Stderr, &slog.HandlerOptions{Level: level}))
}

func (c *cluster) start(m *member) {
	c.t.Helper()
	m.stores.Incarnation++
	var err error
	m.tier, err = c.open(m.simNode, c.net.Host(m.ip), Config{
		Logger: testLogger().With("member", m.name), TouchInterval: m.touch,
		Stores: func() (*Stores, error) { return m.stores, nil },
	}, nil)
	if err != nil {
		c.t.Fatal(err)
	}
}

func (c *cluster) stop(m *member) {
	c.t.Helper()
	if m.tier == nil {
		return
	}
	if err := m.tier.Close(); err != nil {
		c.t.Errorf("close %s: %v", m.name, err)
	}
	if err := m.tier.cfg.Port.Close(); err != nil {
		c.t.Errorf("close the port of %s: %v", m.name, err)
	}
	m.tier = nil
}

// form bootstraps the cluster of all members and waits until each is ready.
func (c *cluster) form() {
	c.t.Helper()
	if err := c.members[0].tier.Bootstrap(c.voters()); err != nil {
		c.t.Fatal(err)
	}
	for _, m := range c.members {
		c.ready(m)
	}
}

func (c *cluster) ready(m *member) {
	c.t.Helper()
	ctx, cancel := context.WithTimeout(c.t.Context(), time.Minute)
	defer cancel()
	if err := m.tier.Wait(ctx); err != nil {
		c.t.Fatalf("%s is not ready: %v", m.name, err)
	}
}

// leader waits until a running member other than the named one is the leader, and returns it.
func (c *cluster) leader(other string) *member {
	c.t.Helper()
	for range 2000 {
		for _, m := range c.members {
			if m.tier != nil && m.name != other && m.tier.Leads() {
				return m
			}
		}
		<-time.After(5 * time.Millisecond)
	}
	c.t.Fatal("no leader was elected within 10s")
	return nil
}

func (c *cluster) others(than *member) (ms []*member) {
	for _, m := range c.members {
		if m != than && m.tier != nil {
			ms = append(ms, m)
		}
	}
	return ms
}

func create(path, data string, mode tiers.CreateMode) tiers.Op {
	return tiers.Op{
		Kind: tiers.OpCreate, Path: path, Data: []byte(data), Mode: mode, ACL: tiers.OpenACL,
	}
}

func set(path, data string) tiers.Op {
	return tiers.Op{
		Kind: tiers.OpSetData, Path: path, Data: []byte(data), Version: tiers.AnyVersion,
	}
}

func (m *member) do(t *testing.T, s tiers.SessionID, ops ...tiers.Op) tiers.Receipt {
	t.Helper()
	r, err := tiers.Do(t.Context(), m.tier, tiers.Txn{Session: s, Ops: ops})
	if err != nil {
		t.Fatalf("transaction at %s = %v, want success", m.name, err)
	}
	return r
}

func (m *member) get(t *testing.T, path string) string {
	t.Helper()
	v, err := m.tier.Read(t.Context(), tiers.Query{Path: path, Want: tiers.WantData})
	if err != nil {
		t.Fatalf("Read(%s) at %s = %v, want success", path, m.name, err)
	}
	return string(v.Data)
}
