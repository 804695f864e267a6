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

// published is the configuration znode as a client reads it at n.
func published(t *testing.T, n *Node) tiers.View {
	t.Helper()
	v, err := n.Tier().Read(t.Context(), tiers.Query{Path: configNode, Want: tiers.WantData})
	if err != nil {
		t.Fatal(err)
	}
	return v
}

// configOf is what the configuration should say of voters and others, with the version of v.
func configOf(v tiers.View, ns ...*Node) string {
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

type watched chan tiers.Event

func (w watched) Notify(e tiers.Event) { w <- e }

// nodesAt opens n voters of one cluster, each with an address for clients.
func (w *world) nodesAt(n int) (ns []*Node) {
	w.t.Helper()
	var join []string
	for i := range n {
		m := w.node(Config{
			Name: fmt.Sprintf("m%d", i), Dir: w.t.TempDir(), Join: join,
			BootstrapExpect: n, Tick: 500 * time.Millisecond,
			ClientAddress: fmt.Sprintf("127.0.0.%d:2181", i+1),
		})
		join = append(join, m.Addr().String())
		ns = append(ns, m)
	}
	ready(w.t, ns...)
	return ns
}

func TestTheConfigurationIsPublished(t *testing.T) {
	t.Parallel()
	inWorld(t, 1, testTheConfigurationIsPublished)
}

func testTheConfigurationIsPublished(t *testing.T, w *world) {
	ns := w.nodesAt(3)
	var v tiers.View
	until(t, "all three are published", func() bool {
		v = published(t, ns[0])
		return strings.Count(string(v.Data), "server.") == 3
	})
	if got, want := string(v.Data), configOf(v, ns...); got != want {
		t.Errorf("%q, want %q", got, want)
	}
	if v.Stat.Version != -1 || v.Stat.Aversion != -1 || v.Stat.Mtime == 0 || v.Stat.Czxid != 0 {
		t.Errorf("%+v", v.Stat)
	}

	// A member without clients joins; who watches is told, at each member.
	told := make(watched, 10)
	for _, n := range ns {
		published(t, n) // so that it has what was published until now
		if err := n.Tier().AddWatch(configNode, tiers.ScopeData, told); err != nil {
			t.Fatal(err)
		}
	}
	more := w.node(Config{Name: "m3", Dir: t.TempDir(),
		Join: []string{ns[0].Addr().String()}, Role: Replica, Tick: 500 * time.Millisecond})
	ready(t, more)
	for range ns {
		var e tiers.Event
		until(t, "each is told", func() bool {
			select {
			case e = <-told:
				return true
			default:
				return false
			}
		})
		if e.Type != tiers.NodeDataChanged || e.Path != configNode || e.Zxid <= v.Stat.Mzxid {
			t.Errorf("told %+v", e)
		}
	}
	until(t, "the replica is published", func() bool {
		v = published(t, more)
		return string(v.Data) == configOf(v, append(ns, more)...)
	})

	// What a member that is gone has announced is still said of it, by whoever leads.
	if err := ns[1].Close(); err != nil {
		t.Fatal(err)
	}
	until(t, "it is found to be gone", func() bool {
		for _, m := range ns[0].Status().Members {
			if m.Name == "m1" {
				return m.State != membership.StateAlive
			}
		}
		return false
	})
	if again := published(t, ns[0]); string(again.Data) != string(v.Data) {
		t.Errorf("%q became %q", v.Data, again.Data)
	}
}

func TestAMemberThatIsAlonePublishesNothing(t *testing.T) {
	t.Parallel()
	inWorld(t, 1, testAMemberThatIsAlonePublishesNothing)
}

func testAMemberThatIsAlonePublishesNothing(t *testing.T, w *world) {
	n := w.node(Config{Name: "one", Dir: t.TempDir(), ClientAddress: "127.0.0.1:2181"})
	ready(t, n)
	time.Sleep(5 * time.Second) // the leader publishes five times per second
	if v := published(t, n); len(v.Data) != 0 || v.Stat.Version != 0 || v.Stat.Mzxid != 0 {
		t.Errorf("%q, %+v", v.Data, v.Stat)
	}
	// Not any more.
	two := w.node(Config{Name: "two", Dir: t.TempDir(), Join: []string{n.Addr().String()}})
	ready(t, two)
	until(t, "both are published", func() bool {
		v := published(t, n)
		return string(v.Data) == configOf(v, n, two)
	})
}
