package discovery_test

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/strata-coord/strata/coord/discovery"
	"github.com/strata-coord/strata/tiers"
)

func matchVersion(v string) discovery.Option {
	return discovery.Matching(map[string]string{"version": v})
}

// putVersion registers instances of one version, each in its own session.
func (c *cluster) putVersion(v string, names ...string) {
	c.put(names...)
	for _, name := range names {
		c.setMeta(name, fmt.Sprintf(`"version":%q`, v))
	}
}

// setMeta replaces an instance's metadata with the given JSON members.
func (c *cluster) setMeta(name, members string) {
	c.do(0, tiers.Op{Kind: tiers.OpSetData, Path: service + "/" + name, Version: tiers.AnyVersion,
		Data: fmt.Appendf(nil, `{"addr":%q,"meta":{%s}}`, name, members)})
	synctest.Wait()
}

func (c *cluster) followWith(opts ...discovery.Option) *discovery.Watcher {
	c.t.Helper()
	w, err := discovery.Follow(c.t.Context(), c.member(), service, opts...)
	requireNoError(c.t, err)
	return w
}

func TestMatchingKeepsInstancesWithAllValues(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		m := c.member()
		defer m.Leave()
		team := map[string]string{"team": "x"}
		for _, i := range []discovery.Instance{
			{ID: "all", Version: "2", Zone: "b", Meta: team},
			{ID: "curator", Version: "2", Zone: "b", Meta: team, Form: discovery.FormCurator},
			{ID: "no-team", Version: "2", Zone: "b"},
			{ID: "old", Version: "1", Zone: "b", Meta: team},
			{ID: "remote", Version: "2", Zone: "c", Meta: team},
			{ID: "serverset", Version: "2", Zone: "b", Meta: team, Form: discovery.FormServerSet},
			{ID: "spring", Version: "2", Zone: "b", Meta: team, Form: discovery.FormSpring},
		} {
			i.Addr = i.ID + ":1"
			defer unregister(t, m.register(t, i))
		}
		wanted := map[string]string{"zone": "b", "team": "x"}
		option := discovery.Matching(wanted)
		wanted["team"] = "changed afterwards"
		w := c.followWith(matchVersion("2"), option)
		defer w.Close()
		wantInstances(t, w, "all curator serverset spring")

		none := c.followWith(matchVersion("3"))
		defer none.Close()
		wantSet(t, none, discovery.Live, "")
		_, err := none.Pick()
		if !errors.Is(err, discovery.ErrNoInstance) || !strings.Contains(err.Error(), "version=3") {
			t.Errorf("Pick() = %v, want ErrNoInstance with the selection", err)
		}
	})
}

func TestFollowRefusesInvalidSelection(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		for name, opts := range map[string][]discovery.Option{
			"an empty value": {matchVersion(""), discovery.Matching(map[string]string{"zone": "b"})},
			"an empty key":   {discovery.Matching(map[string]string{"": "2"})},
			"a repeated key": {matchVersion("1"), matchVersion("2")},
		} {
			_, err := discovery.Follow(t.Context(), c.member(), service, opts...)
			if !errors.Is(err, tiers.ErrBadArguments) {
				t.Errorf("Follow() with %s = %v, want ErrBadArguments", name, err)
			}
		}
	})
}

func TestMatchingReportsOnlyChangesOfSelection(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		c.putVersion("1", "a:1")
		c.putVersion("2", "b:1")
		for _, selected := range []string{"2", "3"} {
			w := c.followWith(matchVersion(selected))
			before := w.Set()
			c.setMeta("a:1", `"version":"1","note":"`+selected+`"`)
			if w.Set() != before || len(w.Changed()) > 0 {
				t.Errorf("the watcher of version %s reported a change of version 1", selected)
			}
			c.setMeta("a:1", `"version":"`+selected+`"`)
			if w.Set().Get("a:1") == nil || len(w.Changed()) == 0 {
				t.Errorf("the watcher of version %s did not report a new match", selected)
			}
			c.setMeta("a:1", `"version":"1"`)
			w.Close()
		}
	})
}

func TestMatchingDecidesLossesForWholeService(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		c.putVersion("1", "a:1")
		c.putVersion("2", "b:1", "c:1")
		w, other := c.followWith(matchVersion("2")), c.followWith(matchVersion("3"))
		defer w.Close()
		defer other.Close()
		c.setMeta("c:1", `"version":"1"`)
		c.expire("b:1")
		wantSet(t, w, discovery.Live, "") // version 1 is still ready
		c.expire("a:1")
		c.expire("c:1")
		wantSet(t, w, discovery.KeptLost, "b:1!")
		wantSet(t, other, discovery.Live, "")

		late := c.followWith(matchVersion("1"))
		defer late.Close()
		wantSet(t, late, discovery.KeptLost, "a:1! c:1!")
		c.putVersion("1", "d:1")
		wantSet(t, w, discovery.Live, "")
	})
}

func TestKeepLostCountsInstancesOutsideSelection(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		c.putVersion("1", "a:1", "b:1", "c:1")
		c.putVersion("2", "d:1")
		w := c.followWith(matchVersion("2"), discovery.KeepLost(0.4))
		defer w.Close()
		c.expire("d:1")
		wantSet(t, w, discovery.Live, "")
		c.expire("a:1")
		wantSet(t, w, discovery.KeptLost, "d:1!")
	})
}

func TestInstanceThatStopsMatchingFinishesRequests(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		c.putVersion("2", "a:1")
		c.putVersion("1", "b:1")
		w := c.followWith(matchVersion("2"))
		defer w.Close()
		n := &fakeNet{faults: map[string]string{"a:1": "slow"}, got: make(map[string]int)}
		client := &http.Client{Transport: &discovery.Transport{Service: w, Base: n}}
		callDuring := func(change func()) error {
			result := make(chan error)
			go func() {
				_, err := call(client, http.MethodGet, "http://api/", "")
				result <- err
			}()
			synctest.Wait()
			change()
			return <-result
		}
		if err := callDuring(func() { c.setMeta("a:1", `"version":"1"`) }); err != nil {
			t.Errorf("request to an instance that stopped matching = %v, want a response", err)
		}
		wantSet(t, w, discovery.Live, "")

		c.setMeta("a:1", `"version":"2"`)
		if err := callDuring(func() { c.expire("a:1") }); !errors.Is(err, discovery.ErrNoInstance) {
			t.Errorf("request to an instance that expired = %v, want ErrNoInstance", err)
		}
		if got := n.count("b:1"); got != 0 {
			t.Errorf("version 1 received %d requests, want none", got)
		}
	})
}

func TestConfirmConsidersOnlyMatchingInstances(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		c.putVersion("1", "a:1")
		c.putVersion("2", "b:1")
		w := c.followWith(matchVersion("2"), discovery.Confirm(discovery.Check{
			Every: time.Second,
			Ask: func(_ context.Context, addr string) error {
				if addr != "b:1" {
					t.Errorf("probed %s, want only b:1", addr)
				}
				return errReset
			},
		}))
		defer w.Close()
		advance(10 * time.Second)
		wantSet(t, w, discovery.KeptLost, "b:1!")
	})
}

func TestInZoneBalancesOverMatchingInstances(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		c.put("a:1", "b:1")
		c.setMeta("a:1", `"version":"1","zone":"near"`)
		c.setMeta("b:1", `"version":"2","zone":"far"`)
		w := c.followWith(matchVersion("2"), discovery.InZone("near"))
		defer w.Close()
		if i, err := w.Pick(); err != nil || i.ID != "b:1" {
			t.Errorf("Pick() = %+v, %v, want b:1 in the other zone", i, err)
		}
	})
}

func TestMatchingFollowsPolicyAndOutageWithEmptySelection(t *testing.T) {
	withSettings(t, func(t *testing.T, c *settingsFixture) {
		c.putVersion("2", "a:1")
		w, none := c.followWith(matchVersion("2")), c.followWith(matchVersion("3"))
		defer w.Close()
		defer none.Close()
		requireNoError(t, discovery.SetFailClosed(t.Context(), c.operator, service, true))
		advance(10 * time.Second)
		if !none.Set().FailClosed() {
			t.Error("FailClosed() = false after the policy was set, want true")
		}
		c.SetUnavailable(tiers.ErrUnavailable)
		advance(time.Minute)
		wantSet(t, w, discovery.KeptCut, "")
		wantSet(t, none, discovery.KeptCut, "")
		c.SetUnavailable(nil)
		advance(time.Minute)
		wantSet(t, w, discovery.Live, "a:1")
	})
}

func TestRememberInFileServesAnySelection(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		remember := discovery.RememberIn(filepath.Join(t.TempDir(), "api.json"))
		c.putVersion("1", "a:1")
		w := c.followWith(remember, matchVersion("1"))
		c.putVersion("2", "b:1")
		w.Close()

		// A last resort outside the selection must not empty the file.
		c.expire("a:1")
		c.expire("b:1")
		c.followWith(remember, matchVersion("3")).Close()

		c.SetUnavailable(tiers.ErrUnavailable)
		for v, want := range map[string]string{"1": "a:1", "2": "b:1"} {
			w := c.followWith(remember, matchVersion(v))
			wantSet(t, w, discovery.KeptCut, want)
			w.Close()
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		w, err := discovery.Follow(ctx, c.member(), service, remember, matchVersion("3"))
		if err == nil {
			w.Close()
		}
		if !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("Follow() without a match in the file = %v, want it to wait", err)
		}
	})
}
