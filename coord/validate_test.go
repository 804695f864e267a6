package coord

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/strata-coord/strata/coord/config/rules"
	"github.com/strata-coord/strata/coord/data"
	"github.com/strata-coord/strata/internal/format/rulepath"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/internal/testkit/longtest"
	"github.com/strata-coord/strata/internal/testkit/simdisk"
	"github.com/strata-coord/strata/tiers"
)

// Members validate values before committing them, including writes from agents. Implicitly created
// parents are exempt.
func TestInvalidValuesAreRejected(t *testing.T) {
	t.Parallel()
	n := openNode(t, Config{
		Name: "one", Dir: t.TempDir(), Bind: "127.0.0.1:0",
		CheckValues: map[string]func(string, []byte) error{
			"/config/own": func(path string, value []byte) error {
				if string(value) == "bad" {
					return fmt.Errorf("not for %s", path)
				}
				return nil
			},
		},
	})
	ready(t, n)
	awaitSettings(t, n)
	ctx := t.Context()
	agentNode := openNode(t, Config{Role: Agent, Join: []string{n.Addr().String()}})
	ready(t, agentNode)
	expectRejected := func(at *Node, path, value, want string) {
		t.Helper()
		_, err := at.Put(ctx, path, []byte(value))
		var bad *tiers.ValueError
		if !errors.As(err, &bad) || !errors.Is(err, tiers.ErrBadValue) ||
			!strings.Contains(err.Error(), want) {
			t.Errorf("Put(%s, %q) at %s = %v, want a ValueError with %q",
				path, value, at.Name(), err, want)
		}
	}
	put := func(at *Node, path, value string) {
		t.Helper()
		if _, err := at.Put(ctx, path, []byte(value)); err != nil {
			t.Errorf("Put(%s, %q) at %s: %v", path, value, at.Name(), err)
		}
	}
	limits := rules.Rule{Schema: []byte(`{"properties": {"max": {"maximum": 100}}}`)}
	put(n, "/config/limits/a", "max: 200")
	put(n, "/config/limits/b", "max: 100")
	bad, err := rules.Set(ctx, agentNode, "/config/limits", limits)
	if !errors.Is(err, rules.ErrValues) || len(bad) != 1 || bad[0].Path != "/config/limits/a" {
		t.Errorf("Set of a rule that a stored value violates = %v, %v, want /config/limits/a and ErrValues",
			bad, err)
	}
	if all, err := rules.List(ctx, n); err != nil || len(all) > 0 {
		t.Errorf("List = %v, %v, want no rules", all, err)
	}
	if bad, err = rules.Set(ctx, agentNode, "/config/limits", limits,
		rules.KeepValues()); err != nil || len(bad) != 1 {
		t.Errorf("Set with KeepValues = %v, %v, want one violation and no error", bad, err)
	}
	for _, at := range []*Node{n, agentNode} {
		expectRejected(at, "/config/limits/a", "# ours\nmax: 101",
			"line 2: max: maximum: got 101, want 100 (rule of /config/limits)")
		expectRejected(at, "/config/limits/a", "", "empty")
		expectRejected(at, "/config/own/a", "bad", "not for /config/own/a")
		put(at, "/config/limits/c/"+at.Name(), "max: 1")
		put(at, "/config/own/a", "good")
		put(at, "/config/limitless", "max: 101")
	}
	r, err := tiers.Do(ctx, n.Tier(), tiers.Txn{Ops: []tiers.Op{
		create("/locks", tiers.Persistent),
		{Kind: tiers.OpSetData, Path: "/config/limits/b", Data: []byte("max: 101"),
			Version: tiers.AnyVersion},
	}})
	if !errors.Is(err, tiers.ErrBadValue) || len(r.Results) != 2 ||
		!errors.Is(r.Results[0].Err, tiers.ErrRolledBack) {
		t.Errorf("transaction with an invalid value = %+v, %v, want ErrBadValue and a rollback",
			r, err)
	}
	if _, err := n.Put(ctx, rulepath.Of("/config"), []byte("max: 1")); !errors.Is(err,
		tiers.ErrBadValue) {
		t.Errorf("Put of a malformed rule = %v, want ErrBadValue", err)
	}
	if _, err := rules.Set(ctx, n, "/services", limits); !errors.Is(err, tiers.ErrContract) {
		t.Errorf("Set on an eventual route = %v, want ErrContract", err)
	}
	// A rule for the root does not apply to the cluster's own znodes, so it can be replaced.
	for range 2 {
		all := rules.Rule{Checks: []rules.Check{{CEL: "!text.contains('never')"}}}
		if _, err := rules.Set(ctx, agentNode, "/", all); err != nil {
			t.Fatal(err)
		}
		expectRejected(agentNode, "/a", "never", "rule of /)")
		put(agentNode, "/zookeeper/a", "never")
	}
	s, err := rules.Get(ctx, agentNode, "/config/limits")
	if err != nil || !s.Enforced || string(s.Schema) != `{"properties":{"max":{"maximum":100}}}` {
		t.Errorf("Get = %+v, %v, want the enforced schema", s, err)
	}
	if err := rules.CheckValue(ctx, agentNode, "/config/limits/a",
		[]byte("max: 101")); !errors.Is(err, tiers.ErrBadValue) {
		t.Errorf("CheckValue = %v, want ErrBadValue", err)
	}
	if err := rules.Remove(ctx, agentNode, "/config/limits"); err != nil {
		t.Error(err)
	}
	put(agentNode, "/config/limits/a", "max: 101")
}

// ruleChecker observes all commits in order, and fails the test if a committed value violates the
// active rule.
type ruleChecker struct {
	t     *testing.T
	odd   bool // the rule requires odd values
	holds bool // the rule is active
	rules int  // number of rules activated
	good  int  // number of values committed under an active rule
}

const rulesUnder = "/config/n"

func (w *ruleChecker) Notify(ev tiers.Event) {
	switch rule := rulepath.Of(rulesUnder); {
	case ev.Path == rule && ev.Data != nil:
		w.odd, w.holds = strings.Contains(string(ev.Data), "== 1"), false
	case ev.Path == rule+"/known" && ev.Type == tiers.NodeCreated:
		w.holds = true
		w.rules++
	case strings.HasPrefix(ev.Path, rulesUnder+"/") && len(ev.Data) > 0 && w.holds:
		w.good++
		if last := ev.Data[len(ev.Data)-1]; last%2 == 1 != w.odd {
			w.t.Errorf("%q was committed at %v, which violates the rule (odd = %v)",
				ev.Data, ev.Zxid, w.odd)
		}
	}
}

// No invalid value is committed while rules and values change concurrently and leaders crash.
func TestRulesAreEnforcedAcrossLeaderCrashes(t *testing.T) {
	longtest.Search(t)
	t.Parallel()
	faketime.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 7, 3, nil)
		defer c.close()
		c.net.SetDelay(0, 20*time.Millisecond)
		witness := c.members[2] // never crashes
		awaitSettings(t, witness.current())
		w := &ruleChecker{t: t}
		if err := witness.current().Tier().AddWatch("/", tiers.ScopeRecursive, w); err != nil {
			t.Fatal(err)
		}
		ctx, end := context.WithCancel(t.Context())
		var work sync.WaitGroup
		var expectRejected atomic.Int64
		for i, m := range c.members {
			random := rand.New(rand.NewPCG(7, uint64(i)))
			work.Go(func() { // writes values
				for ctx.Err() == nil {
					if n := m.current(); n != nil {
						one, cancel := context.WithTimeout(ctx, time.Second)
						_, err := data.Put(one, n, rulesUnder+"/"+m.name,
							fmt.Appendf(nil, "n: %d", random.IntN(10)))
						if errors.Is(err, tiers.ErrBadValue) {
							expectRejected.Add(1)
						}
						cancel()
					}
					<-time.After(50 * time.Millisecond)
				}
			})
		}
		work.Go(func() { // changes the rule
			for i := 0; ctx.Err() == nil; i++ {
				if n := c.members[i%3].current(); n != nil {
					r := rules.Rule{Checks: []rules.Check{{CEL: fmt.Sprintf("value.n %% 2 == %d",
						i%2)}}}
					one, cancel := context.WithTimeout(ctx, 5*time.Second)
					_, _ = rules.Set(one, n, rulesUnder, r, rules.KeepValues()) // may fail if its member crashes
					cancel()
				}
				<-time.After(200 * time.Millisecond)
			}
		})
		for range 4 {
			<-time.After(2 * time.Second)
			switch leader := c.Leader(); leader {
			case "":
			case witness.name:
				c.Handover(leader)
			default:
				c.Kill(leader, simdisk.TailKept)
				<-time.After(time.Second)
				if err := c.Start(leader); err != nil {
					t.Error(err)
				}
			}
		}
		end()
		work.Wait()
		witness.current().Tier().Unwatch(w, "", tiers.ScopeAny)
		if w.rules < 3 || w.good < 20 || expectRejected.Load() < 20 {
			t.Errorf("%d rules, %d accepted values, %d rejected, want at least 3, 20 and 20",
				w.rules, w.good, expectRejected.Load())
		}
		t.Logf("%d rules, %d accepted values, %d rejected", w.rules, w.good, expectRejected.Load())
	})
}
