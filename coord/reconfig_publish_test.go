package coord

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/strata-coord/strata/coord/ensemble"
	"github.com/strata-coord/strata/coord/internal/membership"
	"github.com/strata-coord/strata/tiers"
)

const configNode = "/zookeeper/config"

// readConfigZnode reads /zookeeper/config at n.
func readConfigZnode(t *testing.T, n *Node) tiers.View {
	t.Helper()
	v, err := n.Tier().Read(t.Context(), tiers.Query{Path: configNode, Want: tiers.WantData})
	if err != nil {
		t.Fatal(err)
	}
	return v
}

// formatConfig returns the expected content of /zookeeper/config for the nodes, at v's version.
func formatConfig(v tiers.View, ns ...*Node) string {
	var ss []ensemble.Server
	for _, n := range ns {
		number, _, _ := n.member().strong.Number()
		host, port, _ := strings.Cut(n.Addr().String(), ":")
		ss = append(ss, ensemble.Server{ID: int64(number),
			Peers: []ensemble.Peer{{Host: host, Quorum: port,
				Election: ensemble.ElectionPort(port)}}, Observer: n.member().cfg.Role == Replica,
			Client: n.member().cfg.ClientAddress})
	}
	return fmt.Sprintf("%s\nversion=%x", ensemble.Format(ss), int64(v.Stat.Mzxid))
}

func TestMembershipIsPublishedInConfigZnode(t *testing.T) {
	t.Parallel()
	withNetwork(t, 1, testMembershipIsPublishedInConfigZnode)
}

func testMembershipIsPublishedInConfigZnode(t *testing.T, w *testNetwork) {
	ns := w.startVoters(3)
	var v tiers.View
	until(t, "all three are published", func() bool {
		v = readConfigZnode(t, ns[0])
		return strings.Count(string(v.Data), "server.") == 3
	})
	if got, want := string(v.Data), formatConfig(v, ns...); got != want {
		t.Errorf("configuration = %q, want %q", got, want)
	}
	if v.Stat.Version != -1 || v.Stat.Aversion != -1 || v.Stat.Mtime == 0 || v.Stat.Czxid != 0 {
		t.Errorf("Stat = %+v, want versions of -1, an mtime and czxid 0", v.Stat)
	}

	// A member without a client address joins. Watchers on every member are notified.
	events := make(eventChan, 10)
	for _, n := range ns {
		readConfigZnode(t, n) // catch up before adding the watch
		if err := n.Tier().AddWatch(configNode, tiers.ScopeData, events); err != nil {
			t.Fatal(err)
		}
	}
	more := w.addNode(Config{Name: "m3", Dir: t.TempDir(),
		Join: []string{ns[0].Addr().String()}, Role: Replica, Tick: 500 * time.Millisecond})
	ready(t, more)
	for range ns {
		var e tiers.Event
		until(t, "a watcher is notified", func() bool {
			select {
			case e = <-events:
				return true
			default:
				return false
			}
		})
		if e.Type != tiers.NodeDataChanged || e.Path != configNode || e.Zxid <= v.Stat.Mzxid {
			t.Errorf("event = %+v, want a newer NodeDataChanged on the configuration", e)
		}
	}
	until(t, "the replica is published", func() bool {
		v = readConfigZnode(t, more)
		return string(v.Data) == formatConfig(v, append(ns, more)...)
	})

	// The entry of a stopped member stays in the configuration.
	if err := ns[1].Close(); err != nil {
		t.Fatal(err)
	}
	until(t, "the stopped member is no longer alive", func() bool {
		for _, m := range ns[0].Status().Members {
			if m.Name == "m1" {
				return m.State != membership.StateAlive
			}
		}
		return false
	})
	if again := readConfigZnode(t, ns[0]); string(again.Data) != string(v.Data) {
		t.Errorf("configuration changed from %q to %q, want no change", v.Data, again.Data)
	}
}

func TestStandaloneMemberPublishesNoConfig(t *testing.T) {
	t.Parallel()
	withNetwork(t, 1, testStandaloneMemberPublishesNoConfig)
}

func testStandaloneMemberPublishesNoConfig(t *testing.T, w *testNetwork) {
	n := w.addNode(Config{Name: "one", Dir: t.TempDir(), ClientAddress: "127.0.0.1:2181"})
	ready(t, n)
	time.Sleep(5 * time.Second) // the leader publishes five times per second
	if v := readConfigZnode(t, n); len(v.Data) != 0 || v.Stat.Version != 0 || v.Stat.Mzxid != 0 {
		t.Errorf("configuration = %q with Stat %+v, want it never written", v.Data, v.Stat)
	}
	// Publishing starts when a second member joins.
	two := w.addNode(Config{Name: "two", Dir: t.TempDir(), Join: []string{n.Addr().String()}})
	ready(t, two)
	until(t, "both are published", func() bool {
		v := readConfigZnode(t, n)
		return string(v.Data) == formatConfig(v, n, two)
	})
}
