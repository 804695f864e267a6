package agent_test

import (
	"errors"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/strata-coord/strata/agent"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/internal/testkit/seeded"
	"github.com/strata-coord/strata/tiers"
)

// putAll creates or sets the znodes in one transaction.
func putAll(t *testing.T, tier tiers.Tier, kind tiers.OpKind, data string, paths ...string) {
	t.Helper()
	var txn tiers.Txn
	for _, path := range paths {
		txn.Ops = append(txn.Ops, tiers.Op{
			Kind: kind, Path: path, Data: []byte(data), ACL: tiers.OpenACL, Version: tiers.AnyVersion,
		})
	}
	if _, err := tiers.Do(t.Context(), tier, txn); err != nil {
		t.Errorf("%v %v: %v", kind, paths, err)
	}
}

func readTogether(t *testing.T, tier tiers.Tier, paths ...string) []tiers.PartResult {
	var q tiers.Query
	for _, path := range paths {
		q.Parts = append(q.Parts, tiers.Part{Path: path, Want: tiers.WantData})
	}
	results := make([]tiers.PartResult, len(paths))
	<-tiers.FollowParts(t.Context(), tier, q, nil, func(i int, v tiers.View, err error) {
		results[i] = tiers.PartResult{View: v, Err: err}
	}).Done()
	return results
}

func TestMultiReadThroughAgentReturnsConsistentSnapshot(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		c := seeded.NewCluster(t, 3)
		member := c.Node(0).Tier()
		putAll(t, member, tiers.OpCreate, "0", "/a", "/b", "/config", "/config/x", "/config/x/a",
			"/config/x/b", "/config/y", "/config/y/b")
		a := c.Agent(c.AddAgent(func(cfg *agent.Config) {
			cfg.Mirror = []string{"/config/x", "/config/y"}
		})).Tier()
		for _, paths := range [][]string{
			{"/a", "/b"}, {"/config/x/a", "/b"}, {"/config/x/a", "/config/x/b"},
			{"/config/x/a", "/config/y/b"},
		} {
			putAll(t, a, tiers.OpSetData, "0", paths...)
			done := make(chan struct{})
			go func() {
				defer close(done)
				for n := range 50 {
					putAll(t, member, tiers.OpSetData, strconv.Itoa(n), paths...)
				}
			}()
			for range 1000 {
				got := readTogether(t, a, paths...)
				x, y := got[0].View, got[1].View
				if err := errors.Join(got[0].Err, got[1].Err); err != nil ||
					string(x.Data) != string(y.Data) || x.Zxid != y.Zxid {
					t.Errorf("%v = %q at zxid %v, %q at zxid %v, %v; want one state",
						paths, x.Data, x.Zxid, y.Data, y.Zxid, err)
					break
				}
				time.Sleep(100 * time.Microsecond)
			}
			<-done
		}
	})
}

func TestCachedMultiReadNeedsNoMember(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		c := seeded.NewCluster(t, 1)
		member := c.Node(0).Tier()
		putAll(t, member, tiers.OpCreate, "v", "/config", "/config/x", "/config/y", "/config/z")
		putAll(t, member, tiers.OpCreate, "v", "/services/s")
		i := c.AddAgent(func(cfg *agent.Config) {
			cfg.Mirror, cfg.MirrorBytes = []string{"/config/x", "/config/y", "/services/s"}, -1
		})
		a := c.Agent(i).Tier()
		time.Sleep(2 * time.Second) // the cache loads
		check := func(when string) {
			started := time.Now()
			got := readTogether(t, a, "/config/x", "/services/s", "/config/y", "/config/x/none")
			if took := time.Since(started); took > 0 {
				t.Errorf("%s: the read took %v, want no round trip", when, took)
			}
			for _, p := range got[:3] {
				if p.Err != nil || string(p.View.Data) != "v" {
					t.Errorf("%s: part = %q, %v; want v", when, p.View.Data, p.Err)
				}
			}
			if !errors.Is(got[3].Err, tiers.ErrNoNode) {
				t.Errorf("%s: missing part = %v, want ErrNoNode", when, got[3].Err)
			}
		}
		check("connected")
		c.Isolate(i)
		time.Sleep(30 * time.Second)
		check("offline")
		got := readTogether(t, a, "/config/z", "/config/x")
		if !errors.Is(got[0].Err, tiers.ErrUnavailable) || got[1].Err != nil {
			t.Errorf("uncached and cached part = %v, %v; want ErrUnavailable, nil",
				got[0].Err, got[1].Err)
		}
	})
}

func TestOversizedMultiReadFailsWithoutReconnect(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		c := seeded.NewCluster(t, 1)
		a := c.Agent(c.AddAgent())
		got := readTogether(t, a.Tier(), "/", "/"+strings.Repeat("x", 16<<20))
		if n := a.Stats().Reconnects; !errors.Is(got[0].Err, tiers.ErrTooLarge) || n > 0 {
			t.Errorf("error = %v after %d reconnects, want ErrTooLarge and none", got[0].Err, n)
		}
	})
}
