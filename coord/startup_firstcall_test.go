package coord

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/strata-coord/strata/coord/config"
	"github.com/strata-coord/strata/coord/config/release"
	"github.com/strata-coord/strata/coord/config/rollout"
	"github.com/strata-coord/strata/coord/config/rules"
	"github.com/strata-coord/strata/coord/data"
	"github.com/strata-coord/strata/coord/discovery"
	"github.com/strata-coord/strata/coord/lock"
	"github.com/strata-coord/strata/internal/auth/aclinherit"
	"github.com/strata-coord/strata/tiers"
)

// firstCalls are operations that depend on the cluster's feature level or routes, which a starting
// node does not know yet.
var firstCalls = map[string]func(context.Context, *Node) error{
	"large value": func(ctx context.Context, n *Node) error {
		return second(n.Put(ctx, "/config/large", make([]byte, 2<<20)))
	},
	"extended operations": func(ctx context.Context, n *Node) error {
		return second(new(data.Txn).Check("/b", data.IfMissing()).Put("/a/b", nil).Get("/a").Do(ctx, n))
	},
	"zxid condition": func(ctx context.Context, n *Node) error {
		stat, err := n.Put(ctx, "/a", nil)
		if err != nil {
			return err
		}
		return data.Delete(ctx, n, "/a", data.IfMzxid(stat.Mzxid))
	},
	"update": func(ctx context.Context, n *Node) error {
		return second(data.Update(ctx, n, "/a", func([]byte, bool) ([]byte, error) { return nil, nil }))
	},
	"counter": func(ctx context.Context, n *Node) error {
		return second(lock.NewCounter(n, "/counter").Add(ctx, 1))
	},
	"configuration value": func(ctx context.Context, n *Node) error {
		return second(config.Put(ctx, n, "/config/a", []byte("max: 1"), ""))
	},
	"conditional configuration value": func(ctx context.Context, n *Node) error {
		return second(config.PutIf(ctx, n, "/config/a", []byte("max: 1"), config.Never, ""))
	},
	"release": func(ctx context.Context, n *Node) error {
		changes := []release.Change{{Path: "/config/a", Value: []byte("max: 1")}}
		return second(release.Prepare(ctx, n, release.Release{Name: "r", Changes: changes}))
	},
	"rollout": func(ctx context.Context, n *Node) error {
		changes := []release.Change{{Path: "/config/a", Value: []byte("max: 1")}}
		return second(rollout.Begin(ctx, n, release.Release{Name: "r", Changes: changes},
			rollout.How{Stages: []rollout.Stage{{Percent: 50}}}))
	},
	"validation rule": func(ctx context.Context, n *Node) error {
		return second(rules.Set(ctx, n, "/config", rules.Rule{Format: "dotenv"}))
	},
	"service settings": func(ctx context.Context, n *Node) error {
		return discovery.SetFailClosed(ctx, n, "/services/api", true)
	},
	"ACL inheritance": func(ctx context.Context, n *Node) error {
		return aclinherit.Set(ctx, tiers.As(n.Tier(), aclSuper), true)
	},
}

// openForFirstCall has, for each way to start, a function that returns a node directly after Open.
var openForFirstCall = map[string]func(*testing.T, *testNetwork) *Node{
	"new cluster of one": func(t *testing.T, w *testNetwork) *Node {
		return w.start("one", "10.0.0.1", t.TempDir(), 1)
	},
	"new cluster of three": func(t *testing.T, w *testNetwork) (n *Node) {
		for i := 1; i <= 3; i++ {
			n = w.start(fmt.Sprint("m", i), fmt.Sprint("10.0.0.", i), t.TempDir(), 3,
				"10.0.0.1", "10.0.0.2", "10.0.0.3")
		}
		return n
	},
	"restarted member": func(t *testing.T, w *testNetwork) *Node {
		dir := t.TempDir()
		n := w.start("one", "10.0.0.1", dir, 1)
		ready(t, n)
		failOnError(t, n.Close())
		return w.start("one", "10.0.0.1", dir, 1)
	},
	"joining member": func(t *testing.T, w *testNetwork) *Node {
		ready(t, w.start("one", "10.0.0.1", t.TempDir(), 1))
		return w.start("two", "10.0.0.2", t.TempDir(), 0, "10.0.0.1")
	},
	"new fleet": func(t *testing.T, w *testNetwork) *Node {
		return w.addNode(Config{Role: Auto, Dir: t.TempDir(), BootstrapExpect: 1})
	},
	"agent of a new cluster": func(t *testing.T, w *testNetwork) *Node {
		w.start("one", "10.0.0.1", t.TempDir(), 1)
		return openNode(t,
			Config{Role: Agent, Join: []string{"10.0.0.1:7400"}, Network: w.net.Host("10.0.1.1")})
	},
}

func TestFirstCallAfterOpenSucceeds(t *testing.T) {
	t.Parallel()
	for start, open := range openForFirstCall {
		for operation, call := range firstCalls {
			if start == "agent of a new cluster" && operation == "ACL inheritance" {
				continue // an agent cannot act as a super user
			}
			t.Run(start+"/"+operation, func(t *testing.T) {
				withNetwork(t, 1, func(t *testing.T, w *testNetwork) {
					ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
					defer cancel()
					if err := call(ctx, open(t, w)); err != nil {
						t.Errorf("first call = %v, want nil", err)
					}
				})
			})
		}
	}
}

func TestFirstCallOfAgentWithoutMemberReportsNoContractError(t *testing.T) {
	t.Parallel()
	for operation, call := range firstCalls {
		t.Run(operation, func(t *testing.T) {
			withNetwork(t, 1, func(t *testing.T, w *testNetwork) {
				n := openNode(t,
					Config{Role: Agent, Join: []string{"10.0.0.1:7400"}, Network: w.net.Host("10.0.1.1")})
				ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
				defer cancel()
				err := call(ctx, n)
				if !errors.Is(err, context.DeadlineExceeded) || errors.Is(err, tiers.ErrContract) {
					t.Errorf("first call = %v, want DeadlineExceeded and no ErrContract", err)
				}
			})
		})
	}
}
