package discovery_test

import (
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/strata-coord/strata/coord/discovery"
	"github.com/strata-coord/strata/tiers"
)

func TestOperatorMarkSurvivesUpdatesAndSessionLoss(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		m, ops := c.member(), c.member()
		defer m.Leave()
		w := c.watch(t)
		defer w.Close()
		r := m.register(t, discovery.Instance{ID: "a", Addr: "a:1", TTL: time.Minute,
			Meta: map[string]string{"team": "x"}})
		defer r.Close()
		mark := func(s discovery.State, why string) {
			t.Helper()
			if err := discovery.Mark(t.Context(), ops, service, "a", s, "ops", why); err != nil {
				t.Fatal(err)
			}
		}
		check := func(when, want string) {
			t.Helper()
			advance(2 * time.Second)
			i := w.Set().Get("a")
			if got := describeState(w, "a"); got != want || i.Meta["team"] != "x" ||
				i.TTL != time.Minute {
				t.Errorf("%s: state = %q, want %q with unchanged metadata and TTL: %+v",
					when, got, want, i)
			}
		}
		mark(discovery.Draining, "a new disk")
		check("marked", `draining by "ops": a new disk`)
		r.Report(0.5)
		check("after a load was reported", `draining by "ops": a new disk`)
		m.Leave()
		check("after a lost session", `draining by "ops": a new disk`)
		mark(discovery.Passing, "")
		check("after clearing the mark", `passing by "ops": `)
		r.Report(0.8)
		check("after another load", `passing by "ops": `)
	})
}

func TestClearingOperatorDrainRestoresHealthCheckState(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		m := c.member()
		defer m.Leave()
		w := c.watch(t)
		defer w.Close()
		var p fakeProbe
		p.setResult(nil)
		r := m.register(t, discovery.Instance{ID: "a", Addr: "a:1",
			Check: discovery.Check{Probe: p.Probe, Every: time.Second, Mark: true}})
		defer r.Close()
		for _, step := range []struct {
			mark     discovery.State
			probeErr error
			want     string
		}{
			{discovery.Draining, nil, `draining by "an operator": `},
			{discovery.Draining, errUnhealthy, `draining by "an operator": `},
			{discovery.Passing, errUnhealthy, `critical by "its check": `},
			{discovery.Passing, nil, `passing by "an operator": `},
		} {
			p.setResult(step.probeErr)
			advance(3 * time.Second)
			if err := discovery.Mark(t.Context(), m, service, "a", step.mark, "", ""); err != nil {
				t.Fatal(err)
			}
			advance(3 * time.Second)
			if got := describeState(w, "a"); got != step.want {
				t.Errorf("state with mark %v and probe result %v = %q, want %q",
					step.mark, step.probeErr, got, step.want)
			}
		}
	})
}

func TestMarkRejectsInvalidTargets(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		c.create(0, "foreign", `http/json`, tiers.Persistent)
		wants := map[string]error{"none": tiers.ErrNoNode, "a//b": tiers.ErrBadArguments}
		if !c.Contract(service).Conditional { // the drain cannot be recorded
			wants["foreign"] = tiers.ErrBadArguments
		}
		for id, want := range wants {
			err := discovery.Mark(t.Context(), c.member(), service, id, discovery.Draining, "", "")
			if !errors.Is(err, want) {
				t.Errorf("Mark(%s) = %v, want %v", id, err, want)
			}
		}
	})
}

func TestMarkUsesNativeFormatAndPreservesOtherFields(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		data := map[string][2]string{
			"member_0000000001": {`{"additionalEndpoints":{},"serviceEndpoint":{"host":"a","port":1},` +
				`"shard":3,"status":"ALIVE"}`, `"shard":3,"status":"STOPPING"}`},
			"curator": {`{"address":"a","enabled":true,"payload":{"@class":"x","n":12345678901234567890},` +
				`"port":1}`, `"enabled":false,"payload":{"@class":"x","n":12345678901234567890}`},
			"spring": {`{"address":"a","payload":{"@class":"org.springframework.cloud.zookeeper.` +
				`discovery.ZookeeperInstance","metadata":{"instance_status":"UP","x":"y"}},"port":1}`,
				`"metadata":{"instance_status":"OUT_OF_SERVICE","x":"y"}`},
		}
		for id, d := range data {
			c.create(0, id, d[0], tiers.Persistent)
		}
		w := c.watch(t)
		defer w.Close()
		for id, d := range data {
			for _, s := range []discovery.State{discovery.Draining, discovery.Passing} {
				err := discovery.Mark(t.Context(), c.member(), service, id, s, "ops", "a new disk")
				synctest.Wait()
				if i := w.Set().Get(id); err != nil || i.State != s {
					t.Errorf("%s: state = %v, want %v; Mark() = %v", id, i.State, s, err)
				}
				if got, _ := c.data(t, id); s == discovery.Draining && !strings.Contains(got, d[1]) {
					t.Errorf("data = %s, want it to contain %s", got, d[1])
				}
			}
		}
	})
}

// The state that an operator sets with Mark is kept when a ServerSet, Curator or Spring instance
// registers again.
func TestOperatorMarkSurvivesSessionLossInThirdPartyFormats(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		m := c.member()
		defer m.Leave()
		w := c.watch(t)
		defer w.Close()
		for _, form := range []discovery.Form{discovery.FormServerSet, discovery.FormCurator,
			discovery.FormSpring} {
			r := m.register(t, discovery.Instance{ID: "a", Addr: "a:1", Form: form})
			for _, s := range []discovery.State{discovery.Draining, discovery.Passing} {
				if err := discovery.Mark(t.Context(), c.member(), service, "a", s, "", ""); err != nil {
					t.Fatal(err)
				}
				advance(time.Second)
				m.Leave()
				advance(time.Minute)
				if i := w.Set().Get("a"); i == nil || i.State != s {
					t.Errorf("%v, marked %v: instance after session loss = %+v, want the marked state",
						form, s, i)
				}
			}
			unregister(t, r)
		}
	})
}

func TestLatestStateChangeWinsDespiteClockSkew(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		m := c.member()
		defer m.Leave()
		w := c.watch(t)
		defer w.Close()
		for _, skew := range []time.Duration{-24 * time.Hour, 24 * time.Hour} { // of the instance's clock
			r := m.register(t, discovery.Instance{ID: "a", Addr: "a:1", State: discovery.Warning,
				Since: time.Now().Add(skew), Why: "hot"})
			for _, s := range []discovery.State{discovery.Draining, discovery.Passing} {
				if err := discovery.Mark(t.Context(), c.member(), service, "a", s, "", ""); err != nil {
					t.Fatal(err)
				}
				advance(time.Second)
				m.Leave()
				advance(time.Minute)
				want := `draining by "an operator": `
				if s == discovery.Passing {
					want = `warning by "an operator": hot` // the instance's own state
				}
				if got := describeState(w, "a"); got != want {
					t.Errorf("skew %v: state = %s, want %s", skew, got, want)
				}
			}
			if err := r.Update(t.Context(), func(i *discovery.Instance) {
				i.State, i.Since, i.By, i.Why = discovery.Warning, time.Now().Add(skew), "", ""
			}); err != nil {
				t.Fatal(err)
			}
			if got := describeState(w, "a"); got != `warning by "": ` {
				t.Errorf("skew %v: state after the instance's update = %s, want warning without an author",
					skew, got)
			}
			unregister(t, r)
		}
	})
}

func TestAbandonedInstanceRemainsUntilSessionEnds(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		m, other := c.member(), c.member()
		defer other.Leave()
		w := c.watch(t)
		defer w.Close()
		for _, id := range []string{"a", "b"} {
			r := m.register(t, discovery.Instance{ID: id, Addr: id + ":1"})
			r.Abandon()
			if err := r.Close(); err != nil {
				t.Error(err)
			}
		}
		advance(time.Minute)
		wantInstances(t, w, "a b")
		r := other.register(t, discovery.Instance{ID: "b", Addr: "b:1"})
		m.Leave()
		advance(time.Minute)
		wantInstances(t, w, "b")
		unregister(t, r)
	})
}

func TestMarkDrainsSpringInstanceWithNullMetadata(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		c.create(0, "a", `{"name":"api","id":"a","address":"10.0.0.5","port":80,"payload":{
			"@class":"org.springframework.cloud.zookeeper.discovery.ZookeeperInstance",
			"metadata":null}}`, tiers.Persistent)
		ops := c.member()
		requireNoError(t, discovery.Mark(t.Context(), ops, service, "a", discovery.Draining, "", ""))
		i, err := discovery.Get(t.Context(), ops, service, "a")
		requireNoError(t, err)
		if i.State != discovery.Draining {
			t.Errorf("state = %v, want draining", i.State)
		}
	})
}
