package discovery_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/strata-coord/strata/coord/discovery"
	"github.com/strata-coord/strata/internal/testkit/clustertest"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/tiertest/memtier"
)

// failingTier rejects reads while fail is set.
type failingTier struct {
	tiers.Tier
	fail atomic.Bool
}

func (f *failingTier) Read(ctx context.Context, q tiers.Query) (tiers.View, error) {
	if f.fail.Load() {
		return tiers.View{}, &tiers.StaleError{Path: q.Path}
	}
	return f.Tier.Read(ctx, q)
}

// data returns the data and the owning session of an instance's znode.
func (c *cluster) data(t *testing.T, name string) (string, tiers.SessionID) {
	t.Helper()
	view, err := c.Read(t.Context(), tiers.Query{Path: service + "/" + name, Want: tiers.WantData})
	if err != nil {
		t.Fatal(err)
	}
	return string(view.Data), view.Stat.EphemeralOwner
}

func TestRegisterPublishesInstanceUntilClose(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		m := c.member()
		defer m.Leave()
		w := c.watch(t)
		defer w.Close()
		a := m.register(t, discovery.Instance{Addr: "10.0.0.5:80"})
		b := m.register(t, discovery.Instance{ID: "api-2", Addr: "10.0.0.6:80",
			Meta: map[string]string{"zone": "b"}})
		raw := m.register(t, discovery.Instance{ID: "raw", Data: []byte("http/json")})
		wantInstances(t, w, "10.0.0.5:80 api-2 raw")
		for name, data := range map[string]string{
			"10.0.0.5:80": `{"addr":"10.0.0.5:80"}`,
			"api-2":       `{"addr":"10.0.0.6:80","id":"api-2","meta":{"zone":"b"}}`,
			"raw":         "http/json",
		} {
			if got, owner := c.data(t, name); got != data || owner != m.LastSession().ID() {
				t.Errorf("%s: data = %s, owner = %v, want %s, %v",
					name, got, owner, data, m.LastSession().ID())
			}
		}
		if got := w.Instances()[1]; got.Addr != "10.0.0.6:80" || got.Meta["zone"] != "b" {
			t.Errorf("instance = %+v, want address 10.0.0.6:80 in zone b", got)
		}
		if !a.Registered() || a.Err() != nil {
			t.Errorf("Registered() = %v, Err() = %v, want true, nil", a.Registered(), a.Err())
		}
		unregister(t, a)
		unregister(t, a)
		if a.Registered() {
			t.Error("Registered() after Close = true, want false")
		}
		wantInstances(t, w, "api-2 raw")
		unregister(t, b)
		unregister(t, raw)
		wantInstances(t, w, "")
	})
}

func TestRegistersAgainAfterSessionLoss(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		m := c.member()
		defer m.Leave()
		w := c.watch(t)
		defer w.Close()
		r := m.register(t, discovery.Instance{Addr: "a:1"})
		old := m.LastSession().ID()
		m.Leave()
		advance(time.Minute)
		wantInstances(t, w, "a:1")
		if _, owner := c.data(t, "a:1"); owner == old || owner != m.LastSession().ID() {
			t.Errorf("owner = %v (lost session: %v), want the new session %v",
				owner, old, m.LastSession().ID())
		}
		unregister(t, r)
		wantInstances(t, w, "")
	})
}

func TestRegistersAgainAfterZnodeDeletion(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		m := c.member()
		defer m.Leave()
		w := c.watch(t)
		defer w.Close()
		r := m.register(t, discovery.Instance{Addr: "a:1"})
		c.remove("a:1")
		advance(time.Second)
		wantInstances(t, w, "a:1")
		unregister(t, r)
	})
}

func TestLatestRegistrationReplacesEarlierOne(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		first, second := c.member(), c.member()
		defer first.Leave()
		defer second.Leave()
		a := first.register(t, discovery.Instance{Addr: "a:1", Meta: map[string]string{"run": "1"}})
		b := second.register(t, discovery.Instance{Addr: "a:1",
			Meta: map[string]string{"run": "2"}})
		advance(time.Minute)
		data, owner := c.data(t, "a:1")
		if data != `{"addr":"a:1","meta":{"run":"2"}}` || owner != second.LastSession().ID() {
			t.Errorf("data = %s, owner = %v, want those of the second registration", data, owner)
		}
		if !errors.Is(a.Err(), discovery.ErrReplaced) || a.Registered() {
			t.Errorf("first registration: Registered() = %v, Err() = %v, want false, ErrReplaced",
				a.Registered(), a.Err())
		}
		if b.Err() != nil || !b.Registered() {
			t.Errorf("second registration: Registered() = %v, Err() = %v, want true, nil",
				b.Registered(), b.Err())
		}
		unregister(t, a)
		if _, owner := c.data(t, "a:1"); owner != second.LastSession().ID() {
			t.Errorf("owner after closing the replaced registration = %v, want the second session",
				owner)
		}
		unregister(t, b)
	})
}

func TestRegisterDoesNotReplacePersistentZnode(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		m := c.member()
		defer m.Leave()
		c.create(0, "a:1", "by hand", tiers.Persistent)
		if _, err := discovery.Register(t.Context(), m, service,
			discovery.Instance{Addr: "a:1"}); !errors.Is(err, tiers.ErrNodeExists) {
			t.Errorf("Register() = %v, want ErrNodeExists", err)
		}
		if data, _ := c.data(t, "a:1"); data != "by hand" {
			t.Errorf("data = %q, want it unchanged", data)
		}
	})
}

func TestHealthCheckControlsRegistration(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		m := c.member()
		defer m.Leave()
		w := c.watch(t)
		defer w.Close()
		unhealthy := errors.New("unhealthy")
		var health atomic.Pointer[error]
		health.Store(&unhealthy)
		var healthy error
		r := m.register(t, discovery.Instance{Addr: "a:1", Check: discovery.Check{
			Every: time.Second, Failures: 3, Probe: func(context.Context) error { return *health.Load() },
		}})
		wantInstances(t, w, "")
		if !errors.Is(r.Err(), unhealthy) || r.Registered() {
			t.Errorf("Registered() = %v, Err() = %v, want false and the probe's error",
				r.Registered(), r.Err())
		}
		health.Store(&healthy)
		advance(1500 * time.Millisecond)
		wantInstances(t, w, "a:1")
		health.Store(&unhealthy)
		advance(2 * time.Second)
		wantInstances(t, w, "a:1") // two failures are below the threshold
		advance(time.Second)
		wantInstances(t, w, "")
		m.Leave() // an unhealthy instance recovers from a session loss too
		advance(time.Hour)
		health.Store(&healthy)
		advance(time.Second)
		wantInstances(t, w, "a:1")
		unregister(t, r)
		wantInstances(t, w, "")
	})
}

func TestCheckRetriesQuicklyUntilFirstSuccess(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		m := c.member()
		defer m.Leave()
		w := c.watch(t)
		defer w.Close()
		var p fakeProbe
		p.setResult(errUnhealthy)
		r := m.register(t, discovery.Instance{Addr: "a:1", Check: discovery.Check{Probe: p.Probe,
			Every: time.Minute}})
		advance(time.Second)
		p.setResult(nil)
		advance(time.Second)
		wantInstances(t, w, "a:1")
		probes := p.probes.Load()
		advance(time.Hour)
		if n := p.probes.Load() - probes; n > 67 {
			t.Errorf("probes in an hour = %d, want at most 67", n)
		}
		unregister(t, r)
	})
}

func TestProbeTimesOut(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		m := c.member()
		defer m.Leave()
		r := m.register(t, discovery.Instance{Addr: "a:1", Check: discovery.Check{
			Every: time.Second, Probe: func(ctx context.Context) error { <-ctx.Done(); return ctx.Err() },
		}})
		if !errors.Is(r.Err(), context.DeadlineExceeded) {
			t.Errorf("Err() = %v, want DeadlineExceeded", r.Err())
		}
		unregister(t, r)
	})
}

// unknownOutcomeTier fails the first creation of an instance with an unknown outcome.
type unknownOutcomeTier struct {
	tiers.Tier
	applies  bool // the creation is applied anyway
	injected atomic.Bool
}

func (u *unknownOutcomeTier) Submit(ctx context.Context, txn tiers.Txn) *tiers.Pending {
	if txn.Ops[0].Kind != tiers.OpCreate || txn.Ops[0].Mode != tiers.Ephemeral ||
		u.injected.Swap(true) {
		return u.Tier.Submit(ctx, txn)
	}
	if u.applies {
		_, _ = u.Tier.Submit(ctx, txn).Wait(ctx)
	}
	return tiers.Completed(tiers.Receipt{},
		&tiers.UnknownOutcomeError{Cause: errors.New("the member was restarted")})
}

func TestRegisterRecoversFromUnknownOutcome(t *testing.T) {
	for _, applies := range []bool{true, false} {
		t.Run(fmt.Sprintf("applies=%v", applies), func(t *testing.T) {
			withCluster(t, func(t *testing.T, c *cluster) {
				c.create(0, "other", "", tiers.Persistent)
				m := c.memberWith(&unknownOutcomeTier{Tier: c.Sessions.Tier(), applies: applies})
				defer m.Leave()
				r := m.register(t, discovery.Instance{Addr: "a:1"})
				if _, owner := c.data(t, "a:1"); owner != m.LastSession().ID() {
					t.Errorf("owner = %v, want %v", owner, m.LastSession().ID())
				}
				unregister(t, r)
			})
		})
	}
}

func TestRegisterWaitsForUnavailableTier(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		m := c.member()
		defer m.Leave()
		down := fmt.Errorf("%w: no majority", tiers.ErrUnavailable)
		c.SetUnavailable(down)
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		if _, err := discovery.Register(ctx, m, service,
			discovery.Instance{Addr: "a:1"}); !errors.Is(err, tiers.ErrUnavailable) {
			t.Errorf("Register() = %v, want ErrUnavailable", err)
		}
		timer := time.AfterFunc(time.Minute, func() { c.SetUnavailable(nil) })
		defer timer.Stop()
		r := m.register(t, discovery.Instance{Addr: "a:1"})
		c.SetUnavailable(down)
		if err := r.Close(); !errors.Is(err, tiers.ErrUnavailable) {
			t.Errorf("Close() = %v, want ErrUnavailable", err)
		}
		c.SetUnavailable(nil)
	})
}

func TestRegisterRejectsInvalidArguments(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		m := c.member()
		for _, bad := range []discovery.Instance{{}, {ID: "a/b"}, {Addr: "http://a"}, {ID: ".."}} {
			if _, err := discovery.Register(t.Context(), m, service, bad); !errors.Is(err,
				tiers.ErrBadArguments) {
				t.Errorf("Register(%+v) = %v, want ErrBadArguments", bad, err)
			}
		}
		if _, err := discovery.Register(t.Context(), m, "services",
			discovery.Instance{Addr: "a:1"}); !errors.Is(err, tiers.ErrBadArguments) {
			t.Errorf("Register() with a relative path = %v, want ErrBadArguments", err)
		}
	})
}

func TestHTTPCheckPassesOnlyOn2xx(t *testing.T) {
	t.Parallel()
	var status atomic.Int32
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.WriteHeader(int(status.Load()))
	}))
	check := discovery.HTTP(server.URL, time.Minute)
	if check.Every != time.Minute {
		t.Errorf("Every = %v, want 1m", check.Every)
	}
	for code, healthy := range map[int32]bool{200: true, 204: true, 302: false, 404: false,
		503: false} {
		status.Store(code)
		if err := check.Probe(t.Context()); (err == nil) != healthy {
			t.Errorf("Probe() with status %d = %v, want success: %v", code, err, healthy)
		}
	}
	server.Close()
	if err := check.Probe(t.Context()); err == nil {
		t.Error("Probe() of a closed server = nil, want an error")
	}
	if err := discovery.HTTP("::", time.Minute).Probe(t.Context()); err == nil {
		t.Error("Probe() of an invalid URL = nil, want an error")
	}
}

func TestTCPCheckNeedsListener(t *testing.T) {
	t.Parallel()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	check := discovery.TCP(l.Addr().String(), time.Minute)
	if err := check.Probe(t.Context()); err != nil {
		t.Error(err)
	}
	if err := l.Close(); err != nil {
		t.Fatal(err)
	}
	if err := check.Probe(t.Context()); err == nil {
		t.Error("Probe() of a closed port = nil, want an error")
	}
}

func TestRegistersAgainAfterSessionLossDuringOutage(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		f := &failingTier{Tier: c.Sessions.Tier()}
		m := c.memberWith(f)
		defer m.Leave()
		r := m.register(t, discovery.Instance{Addr: "a:1"})
		f.fail.Store(true)
		m.Leave()
		advance(time.Hour)
		if !errors.Is(r.Err(), tiers.ErrStale) || r.Registered() {
			t.Errorf("during the outage: Registered() = %v, Err() = %v, want false, ErrStale",
				r.Registered(), r.Err())
		}
		f.fail.Store(false)
		advance(time.Minute)
		synctest.Wait()
		if r.Err() != nil || !r.Registered() {
			t.Errorf("after the outage: Registered() = %v, Err() = %v, want true, nil",
				r.Registered(), r.Err())
		}
		unregister(t, r)
	})
}

func TestUpdateChangesZnodeInPlace(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		m := c.member()
		defer m.Leave()
		r := m.register(t, discovery.Instance{Addr: "a:1", Zone: "b", Meta: map[string]string{
			"run": "1"}})
		created, err := c.Read(t.Context(), tiers.Query{Path: service + "/a:1"})
		if err != nil {
			t.Fatal(err)
		}
		update := func(f func(*discovery.Instance)) string {
			t.Helper()
			if err := r.Update(t.Context(), f); err != nil {
				t.Error(err)
			}
			data, _ := c.data(t, "a:1")
			return data
		}
		for _, x := range []struct {
			change func(i *discovery.Instance)
			want   string
		}{
			{func(i *discovery.Instance) { i.Weight = 0.1 },
				`{"addr":"a:1","meta":{"run":"1","weight":"0.1","zone":"b"}}`},
			{func(i *discovery.Instance) { i.Meta["run"], i.Meta["zone"] = "2", "c" },
				`{"addr":"a:1","meta":{"run":"2","weight":"0.1","zone":"c"}}`},
			{func(i *discovery.Instance) { i.Version = "7" },
				`{"addr":"a:1","meta":{"run":"2","version":"7","weight":"0.1","zone":"c"}}`},
			{func(i *discovery.Instance) { i.Meta = map[string]string{"a": "b"} },
				`{"addr":"a:1","meta":{"a":"b","version":"7","weight":"0.1","zone":"c"}}`},
			{func(i *discovery.Instance) { i.Meta, i.Weight, i.Zone, i.Version = nil, 2, "", "" },
				`{"addr":"a:1","meta":{"weight":"2"}}`},
			{func(i *discovery.Instance) { i.Addr, i.State, i.Why = "a:2", discovery.Warning, "hot" },
				`{"addr":"a:2","id":"a:1","meta":{"weight":"2"},"state":"warning","why":"hot"}`},
		} {
			if got := update(x.change); got != x.want {
				t.Errorf("data after Update = %s, want %s", got, x.want)
			}
		}
		for _, bad := range []func(i *discovery.Instance){
			func(i *discovery.Instance) { i.ID = "other" },
			func(i *discovery.Instance) { i.Weight = -1 },
		} {
			if err := r.Update(t.Context(), bad); !errors.Is(err, tiers.ErrBadArguments) {
				t.Errorf("invalid Update() = %v, want ErrBadArguments", err)
			}
		}
		now, err := c.Read(t.Context(), tiers.Query{Path: service + "/a:1"})
		if err != nil || now.Stat.Czxid != created.Stat.Czxid || now.Stat.Version != 6 {
			t.Errorf("stat = %+v, %v, want the original znode at version 6", now.Stat, err)
		}

		down := fmt.Errorf("%w: no majority", tiers.ErrUnavailable)
		c.SetUnavailable(down)
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		third := func(i *discovery.Instance) { i.Meta = map[string]string{"run": "3"} }
		if err := r.Update(ctx, third); !errors.Is(err, context.DeadlineExceeded) ||
			!errors.Is(err, tiers.ErrUnavailable) {
			t.Errorf("Update() during an outage = %v, want DeadlineExceeded and ErrUnavailable",
				err)
		}
		c.SetUnavailable(nil)
		advance(2 * time.Second)
		if data, _ := c.data(t, "a:1"); !strings.Contains(data, `"run":"3"`) {
			t.Errorf("data after the outage = %s, want the pending update", data)
		}
		m.Leave() // the next session registers the updated instance
		advance(time.Second)
		if data, _ := c.data(t, "a:1"); !strings.Contains(data, `"run":"3"`) {
			t.Errorf("data in the new session = %s, want the updated instance", data)
		}
		unregister(t, r)
		if err := r.Update(t.Context(), func(*discovery.Instance) {}); !errors.Is(err,
			tiers.ErrClosed) {
			t.Errorf("Update() after Close = %v, want ErrClosed", err)
		}
	})
}

// slowDeleteTier delays the response to a deletion, so that other clients observe it first.
type slowDeleteTier struct{ tiers.Tier }

func (s slowDeleteTier) Submit(ctx context.Context, txn tiers.Txn) *tiers.Pending {
	p := s.Tier.Submit(ctx, txn)
	if txn.Ops[0].Kind == tiers.OpDelete {
		<-time.After(100 * time.Millisecond)
	}
	return p
}

// TestReplacedRegistrationDoesNotRaceTakeover covers tiers on which a takeover is a deletion
// followed by a creation. The previous owner must not register again between the two.
func TestReplacedRegistrationDoesNotRaceTakeover(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		first, second := c.member(), c.member()
		defer first.Leave()
		defer second.Leave()
		second.Backend = slowDeleteTier{second.Backend}
		a := first.register(t, discovery.Instance{Addr: "a:1"})
		began := time.Now()
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
		defer cancel()
		b, err := discovery.Register(ctx, second, service, discovery.Instance{Addr: "a:1"})
		if took := time.Since(began); err != nil || took > 200*time.Millisecond {
			t.Fatalf("Register() took %v and returned %v, want success within 200ms", took, err)
		}
		advance(2 * time.Second)
		if _, owner := c.data(t, "a:1"); owner != second.LastSession().ID() ||
			!errors.Is(a.Err(), discovery.ErrReplaced) {
			t.Errorf("owner = %v, first Err() = %v, want the second session and ErrReplaced",
				owner, a.Err())
		}
		unregister(t, a)
		unregister(t, b)
	})
}

// slowReadTier delays each read, as a process at its CPU limit does.
type slowReadTier struct{ tiers.Tier }

func (s slowReadTier) Read(ctx context.Context, q tiers.Query) (tiers.View, error) {
	<-time.After(5 * time.Second)
	return s.Tier.Read(ctx, q)
}

func TestRegistrationMovesToNewSessionWithoutWaitingForRead(t *testing.T) {
	clustertest.Run(t, memtier.Options{}, func(t *testing.T, base *clustertest.Cluster) {
		c := &cluster{Cluster: base, t: t}
		m := c.member()
		m.Backend = slowReadTier{m.Tier()}
		defer m.Leave()
		r := m.register(t, discovery.Instance{Addr: "a:1"})
		advance(time.Minute)

		old := m.LastSession()
		old.Abandon(t.Context(), tiers.ErrSessionExpired) // the cluster still has the session
		advance(time.Second)
		if _, owner := c.data(t, "a:1"); owner == old.ID() {
			t.Errorf("owner = %v, which has ended, want the new session", owner)
		}
		r.Abandon()
	})
}
