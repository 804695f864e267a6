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

// An operator's mark holds whatever the instance's program writes, also after a lost session, until
// it is taken back.
func TestMark(t *testing.T) {
	inBubble(t, func(t *testing.T, c *cluster) {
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
			pass(2 * time.Second)
			i := w.Set().Get("a")
			if got := state(w, "a"); got != want || i.Meta["team"] != "x" || i.TTL != time.Minute {
				t.Errorf("%s: %q, want %q: %+v", when, got, want, i)
			}
		}
		mark(discovery.Draining, "a new disk")
		check("marked", `draining by "ops": a new disk`)
		r.Report(0.5)
		check("after a load was reported", `draining by "ops": a new disk`)
		m.Leave()
		check("after a lost session", `draining by "ops": a new disk`)
		mark(discovery.Passing, "")
		check("taken back", `passing by "ops": `)
		r.Report(0.8)
		check("after another load", `passing by "ops": `)
	})
}

// Who takes a mark back does not say that the instance is well: its check does.
func TestMarksAndChecks(t *testing.T) {
	inBubble(t, func(t *testing.T, c *cluster) {
		m := c.member()
		defer m.Leave()
		w := c.watch(t)
		defer w.Close()
		var p patient
		p.is(nil)
		r := m.register(t, discovery.Instance{ID: "a", Addr: "a:1",
			Check: discovery.Check{Probe: p.Probe, Every: time.Second, Mark: true}})
		defer r.Close()
		for _, step := range []struct {
			mark discovery.State
			ill  error
			want string
		}{
			{discovery.Draining, nil, `draining by "an operator": `},
			{discovery.Draining, errSick, `draining by "an operator": `},
			{discovery.Passing, errSick, `critical by "its check": `},
			{discovery.Passing, nil, `passing by "an operator": `},
		} {
			p.is(step.ill)
			pass(3 * time.Second)
			if err := discovery.Mark(t.Context(), m, service, "a", step.mark, "", ""); err != nil {
				t.Fatal(err)
			}
			pass(3 * time.Second)
			if got := state(w, "a"); got != step.want {
				t.Errorf("marked as %v with a check that says %v: %q", step.mark, step.ill, got)
			}
		}
	})
}

func TestMarksThatCannotBe(t *testing.T) {
	inBubble(t, func(t *testing.T, c *cluster) {
		c.create(0, "foreign", `http/json`, tiers.Persistent)
		wants := map[string]error{"none": tiers.ErrNoNode, "a//b": tiers.ErrBadArguments}
		if !c.Contract(service).Conditional { // the drain cannot be recorded
			wants["foreign"] = tiers.ErrBadArguments
		}
		for id, want := range wants {
			err := discovery.Mark(t.Context(), c.member(), service, id, discovery.Draining, "", "")
			if !errors.Is(err, want) {
				t.Errorf("%s: %v, want %v", id, err, want)
			}
		}
	})
}

// Instances of other systems are marked as these do it, and all else that they say stays.
func TestMarksInOtherForms(t *testing.T) {
	inBubble(t, func(t *testing.T, c *cluster) {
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
					t.Errorf("%s: %v, want %v: %v", id, i.State, s, err)
				}
				if got, _ := c.data(t, id); s == discovery.Draining && !strings.Contains(got, d[1]) {
					t.Errorf("%s, want %s", got, d[1])
				}
			}
		}
	})
}

// A program that registers in such a form by this library keeps the mark, as with its own form.
func TestMarksInOtherFormsStay(t *testing.T) {
	inBubble(t, func(t *testing.T, c *cluster) {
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
				pass(time.Second)
				m.Leave()
				pass(time.Minute)
				if i := w.Set().Get("a"); i == nil || i.State != s {
					t.Errorf("%v, marked as %v, after a lost session: %+v", form, s, i)
				}
			}
			unregister(t, r)
		}
	})
}

// The clocks of operators and of programs differ: the last one who speaks is heard all the same.
func TestMarksAndClocks(t *testing.T) {
	inBubble(t, func(t *testing.T, c *cluster) {
		m := c.member()
		defer m.Leave()
		w := c.watch(t)
		defer w.Close()
		for _, ahead := range []time.Duration{-24 * time.Hour, 24 * time.Hour} { // of the program's
			r := m.register(t, discovery.Instance{ID: "a", Addr: "a:1", State: discovery.Warning,
				Since: time.Now().Add(ahead), Why: "hot"})
			for _, s := range []discovery.State{discovery.Draining, discovery.Passing} {
				if err := discovery.Mark(t.Context(), c.member(), service, "a", s, "", ""); err != nil {
					t.Fatal(err)
				}
				pass(time.Second)
				m.Leave()
				pass(time.Minute)
				want := `draining by "an operator": `
				if s == discovery.Passing {
					want = `warning by "an operator": hot` // the instance's own state
				}
				if got := state(w, "a"); got != want {
					t.Errorf("%v ahead: %s, want %s", ahead, got, want)
				}
			}
			if err := r.Update(t.Context(), func(i *discovery.Instance) {
				i.State, i.Since, i.By, i.Why = discovery.Warning, time.Now().Add(ahead), "", ""
			}); err != nil {
				t.Fatal(err)
			}
			if got := state(w, "a"); got != `warning by "": ` {
				t.Errorf("%v ahead, after the program's own word: %s", ahead, got)
			}
			unregister(t, r)
		}
	})
}

// What is abandoned stays for as long as its session, or until somebody else has it.
func TestAbandon(t *testing.T) {
	inBubble(t, func(t *testing.T, c *cluster) {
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
		pass(time.Minute)
		want(t, w, "a b")
		r := other.register(t, discovery.Instance{ID: "b", Addr: "b:1"})
		m.Leave()
		pass(time.Minute)
		want(t, w, "b")
		unregister(t, r)
	})
}
