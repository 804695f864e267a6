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
	"testing/synctest"
	"time"

	"github.com/strata-coord/strata/coord/config/rules"
	"github.com/strata-coord/strata/coord/data"
	"github.com/strata-coord/strata/internal/testkit/simdisk"
	"github.com/strata-coord/strata/tiers"
)

// A bad value is refused before anything is written, also one of an agent; parents are made all the
// same.
func TestBadValues(t *testing.T) {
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
	decidedBy(t, n)
	ctx := t.Context()
	far := openNode(t, Config{Role: Agent, Join: []string{n.Addr().String()}})
	ready(t, far)
	refused := func(at *Node, path, value, want string) {
		t.Helper()
		_, err := at.Put(ctx, path, []byte(value))
		var bad *tiers.ValueError
		if !errors.As(err, &bad) || !errors.Is(err, tiers.ErrBadValue) || !strings.Contains(err.Error(), want) {
			t.Errorf("%s = %q at %s: %v, want %s", path, value, at.Name(), err, want)
		}
	}
	put := func(at *Node, path, value string) {
		t.Helper()
		if _, err := at.Put(ctx, path, []byte(value)); err != nil {
			t.Errorf("%s = %q at %s: %v", path, value, at.Name(), err)
		}
	}
	limits := rules.Rule{Schema: []byte(`{"properties": {"max": {"maximum": 100}}}`)}
	put(n, "/config/limits/a", "max: 200")
	put(n, "/config/limits/b", "max: 100")
	bad, err := rules.Set(ctx, far, "/config/limits", limits)
	if !errors.Is(err, rules.ErrValues) || len(bad) != 1 || bad[0].Path != "/config/limits/a" {
		t.Errorf("a rule against what is there: %v, %v", bad, err)
	}
	if all, err := rules.List(ctx, n); err != nil || len(all) > 0 {
		t.Errorf("rules %v, %v", all, err)
	}
	if bad, err = rules.Set(ctx, far, "/config/limits", limits, rules.KeepValues()); err != nil || len(bad) != 1 {
		t.Errorf("kept: %v, %v", bad, err)
	}
	for _, at := range []*Node{n, far} {
		refused(at, "/config/limits/a", "# ours\nmax: 101", "line 2: max: maximum: got 101, want 100 (rule of /config/limits)")
		refused(at, "/config/limits/a", "", "empty")
		refused(at, "/config/own/a", "bad", "not for /config/own/a")
		put(at, "/config/limits/c/"+at.Name(), "max: 1")
		put(at, "/config/own/a", "good")
		put(at, "/config/limitless", "max: 101")
	}
	r, err := tiers.Do(ctx, n.Tier(), tiers.Txn{Ops: []tiers.Op{
		create("/locks", tiers.Persistent),
		{Kind: tiers.OpSetData, Path: "/config/limits/b", Data: []byte("max: 101"), Version: tiers.AnyVersion},
	}})
	if !errors.Is(err, tiers.ErrBadValue) || len(r.Results) != 2 || !errors.Is(r.Results[0].Err, tiers.ErrRolledBack) {
		t.Errorf("a txn: %+v, %v", r, err)
	}
	if _, err := n.Put(ctx, tiers.RulePath("/config"), []byte("max: 1")); !errors.Is(err, tiers.ErrBadValue) {
		t.Errorf("what is no rule: %v", err)
	}
	if _, err := rules.Set(ctx, n, "/services", limits); !errors.Is(err, tiers.ErrContract) {
		t.Errorf("an eventual route: %v", err)
	}
	// A rule for everything leaves alone what the cluster needs for itself, such as the next rule.
	for range 2 {
		all := rules.Rule{Checks: []rules.Check{{CEL: "!text.contains('never')"}}}
		if _, err := rules.Set(ctx, far, "/", all); err != nil {
			t.Fatal(err)
		}
		refused(far, "/a", "never", "rule of /)")
		put(far, "/zookeeper/a", "never")
	}
	s, err := rules.Get(ctx, far, "/config/limits")
	if err != nil || !s.Enforced || string(s.Schema) != `{"properties":{"max":{"maximum":100}}}` {
		t.Errorf("%+v, %v", s, err)
	}
	if err := rules.CheckValue(ctx, far, "/config/limits/a", []byte("max: 101")); !errors.Is(err, tiers.ErrBadValue) {
		t.Errorf("checked alone: %v", err)
	}
	if err := rules.Remove(ctx, far, "/config/limits"); err != nil {
		t.Error(err)
	}
	put(far, "/config/limits/a", "max: 101")
}

// ruleWitness sees all commits in their order, and tells of a value that was committed while a rule
// that counts refuses it.
type ruleWitness struct {
	t     *testing.T
	odd   bool // what the rule wants
	holds bool // it counts
	rules int  // that have counted
	good  int  // values that were written meanwhile
}

const rulesUnder = "/config/n"

func (w *ruleWitness) Notify(ev tiers.Event) {
	switch rule := tiers.RulePath(rulesUnder); {
	case ev.Path == rule && ev.Data != nil:
		w.odd, w.holds = strings.Contains(string(ev.Data), "== 1"), false
	case ev.Path == rule+"/known" && ev.Type == tiers.NodeCreated:
		w.holds = true
		w.rules++
	case strings.HasPrefix(ev.Path, rulesUnder+"/") && len(ev.Data) > 0 && w.holds:
		w.good++
		if last := ev.Data[len(ev.Data)-1]; last%2 == 1 != w.odd {
			w.t.Errorf("%q is committed at %v; odd ones are wanted: %v", ev.Data, ev.Zxid, w.odd)
		}
	}
}

// While rules and values change at once, and leaders die, no bad value is committed.
func TestRulesHoldWhenLeadersDie(t *testing.T) {
	disks := t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		c := newLifeCluster(t, 7, 3, disks, nil)
		defer c.close()
		c.net.SetDelay(0, 20*time.Millisecond)
		witness := c.members[2] // it lives
		decidedBy(t, witness.now())
		w := &ruleWitness{t: t}
		if err := witness.now().Tier().AddWatch("/", tiers.ScopeRecursive, w); err != nil {
			t.Fatal(err)
		}
		ctx, end := context.WithCancel(t.Context())
		var work sync.WaitGroup
		var refused atomic.Int64
		for i, m := range c.members {
			random := rand.New(rand.NewPCG(7, uint64(i)))
			work.Go(func() { // writes
				for ctx.Err() == nil {
					if n := m.now(); n != nil {
						one, cancel := context.WithTimeout(ctx, time.Second)
						_, err := data.Put(one, n, rulesUnder+"/"+m.name, fmt.Appendf(nil, "n: %d", random.IntN(10)))
						if errors.Is(err, tiers.ErrBadValue) {
							refused.Add(1)
						}
						cancel()
					}
					<-time.After(50 * time.Millisecond)
				}
			})
		}
		work.Go(func() { // changes the rule
			for i := 0; ctx.Err() == nil; i++ {
				if n := c.members[i%3].now(); n != nil {
					r := rules.Rule{Checks: []rules.Check{{CEL: fmt.Sprintf("value.n %% 2 == %d", i%2)}}}
					one, cancel := context.WithTimeout(ctx, 5*time.Second)
					_, _ = rules.Set(one, n, rulesUnder, r, rules.KeepValues()) // it may fail with its member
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
		witness.now().Tier().Unwatch(w, "", tiers.ScopeAny)
		if w.rules < 3 || w.good < 20 || refused.Load() < 20 {
			t.Errorf("%d rules, %d good values, %d refused", w.rules, w.good, refused.Load())
		}
		t.Logf("%d rules, %d good values, %d refused", w.rules, w.good, refused.Load())
	})
}
