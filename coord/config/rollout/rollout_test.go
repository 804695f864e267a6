package rollout_test

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/strata-coord/strata/coord/config"
	"github.com/strata-coord/strata/coord/config/release"
	"github.com/strata-coord/strata/coord/config/rollout"
	"github.com/strata-coord/strata/coord/data"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/tiertest/memtier"
)

type limits struct{ Max int }

// fleet is a tree in memory whose leader steers, and programs that bind two values, each on a host
// of its own.
type fleet struct {
	*testing.T
	tier  *memtier.Tier
	hosts []*host
}

type host struct {
	a, b *config.Value[limits]
	name string

	mu   sync.Mutex
	seen []int // the changes of a. Guarded by mu
}

func (f *fleet) Tier() tiers.Tier { return f.tier }

// onFleet runs test with hosts that have the value 1, on fake time.
func onFleet(t *testing.T, hosts int, test func(f *fleet), opts ...config.Option[limits]) {
	t.Helper()
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := memtier.Full
		c.Tier, c.Linearizable = "readonly", false
		f := &fleet{T: t, tier: memtier.New(memtier.Options{Contract: c, Histories: 10})}
		defer f.tier.Close()
		f.put("/config/a", "max: 1")
		f.put("/config/b", "max: 1")
		for i := range hosts {
			f.start(i, opts...)
		}
		done := make(chan struct{})
		var work sync.WaitGroup
		work.Go(func() {
			s := rollout.NewSteerer(f)
			defer func() { s.Forget() }()
			tick := time.NewTicker(time.Second)
			defer tick.Stop()
			for i := 0; ; i++ {
				select {
				case <-tick.C:
				case <-done:
					return
				}
				if i%70 == 14 { // another member leads
					s.Forget()
					s = rollout.NewSteerer(f)
				}
				if err := s.Step(t.Context()); err != nil {
					t.Error(err)
				}
			}
		})
		defer func() {
			close(done)
			work.Wait()
			for _, h := range f.hosts {
				h.a.Close()
				h.b.Close()
			}
		}()
		test(f)
	})
}

func (f *fleet) start(i int, opts ...config.Option[limits]) {
	f.Helper()
	h := &host{name: fmt.Sprint("web-", i)}
	on := config.On(f, config.Host{Name: h.name,
		Labels: map[string]string{"zone": fmt.Sprint(i % 2)}})
	var err1, err2 error
	h.a, err1 = config.Bind(f.Context(), on, "/config/a", config.YAML, opts...)
	h.b, err2 = config.Bind(f.Context(), config.NewGroup(on), "/config/b", config.YAML, opts...)
	if err := errors.Join(err1, err2); err != nil {
		f.Fatal(err)
	}
	h.a.OnChange(func(l limits) {
		h.mu.Lock()
		h.seen = append(h.seen, l.Max)
		h.mu.Unlock()
	})
	f.hosts = append(f.hosts, h)
}

func (f *fleet) put(path, value string) {
	f.Helper()
	if _, err := data.Put(f.Context(), f, path, []byte(value)); err != nil {
		f.Error(err)
	}
}

// begin gives both values the text in some stages.
func (f *fleet) begin(name, text string, how rollout.How, stages ...string) error {
	for _, text := range stages {
		s, err := rollout.ParseStage(text)
		if err != nil {
			return err
		}
		how.Stages = append(how.Stages, s)
	}
	if how.For == 0 {
		how.For = 10 * time.Second
	}
	_, err := rollout.Begin(f.Context(), f, release.Release{Name: name, Message: "more",
		Changes: []release.Change{
			{Path: "/config/a", Value: []byte(text)}, {Path: "/config/b", Value: []byte(text)},
		}}, how)
	return err
}

// have returns the hosts with that value. Each has both values, or none.
func (f *fleet) have(value int) (names []string) {
	f.Helper()
	synctest.Wait()
	for _, h := range f.hosts {
		a, b := h.a.Load().Max, h.b.Load().Max
		if a != b {
			f.Errorf("%s has %d and %d", h.name, a, b)
		}
		if a == value {
			names = append(names, h.name)
		}
	}
	return names
}

// until follows a release until it is in a state, for five minutes at most.
func (f *fleet) until(name string, ok func(r *rollout.Record) bool) rollout.Record {
	f.Helper()
	for range 300 {
		r, err := rollout.Get(f.Context(), f, name)
		if err != nil {
			f.Fatal(err)
		}
		if ok(&r) {
			return r
		}
		<-time.After(time.Second)
	}
	f.Fatalf("%s does not get there", name)
	return rollout.Record{}
}

func ended(r *rollout.Record) bool { return r.State.Ended() || r.State == rollout.Paused }

func at(stage int) func(*rollout.Record) bool {
	return func(r *rollout.Record) bool { return r.State == rollout.Running && r.Stage == stage }
}

// wants checks the end of a release.
func (f *fleet) wants(r rollout.Record, s rollout.State, why string) {
	f.Helper()
	if r.State != s || !strings.Contains(r.Why, why) {
		f.Errorf("it is %s: %s; want %s: %s", r.State, r.Why, s, why)
	}
}

func TestStages(t *testing.T) {
	onFleet(t, 20, func(f *fleet) {
		if err := f.begin("sale", "max: 2", rollout.How{}, "1%", "10%,web-3",
			"zone=1"); err != nil {
			f.Fatal(err)
		}
		if err := f.begin("other", "max: 3", rollout.How{}, "1%"); !errors.Is(err,
			rollout.ErrBusy) {
			f.Errorf("%v", err)
		}
		var had []string
		for i, least := range []int{1, 2, 10} {
			f.until("sale", at(i))
			<-time.After(time.Second)
			has := f.have(2)
			if len(has) < least || len(has) > least+2 ||
				slices.ContainsFunc(had, func(n string) bool { return !slices.Contains(has, n) }) {
				f.Errorf("stage %d: %v, after %v", i, has, had)
			}
			if had = has; i > 0 && !slices.Contains(has, "web-3") {
				f.Errorf("stage %d: %v", i, has)
			}
			if v, _, err := data.Get(f.Context(), f, "/config/a"); err != nil ||
				string(v) != "max: 1" {
				f.Errorf("others have %q, %v", v, err)
			}
			told, err := rollout.Hosts(f.Context(), f, "sale")
			n := 0
			for _, h := range told {
				if h.New {
					n++
				}
			}
			if err != nil || len(told) != 20 || n != len(has) {
				f.Errorf("%d of %d hosts say that they have it, and %d do; %v", n, len(told),
					len(has), err)
			}
		}
		f.start(20) // a new host is at its place, too
		f.wants(f.until("sale", ended), rollout.Released, "all hosts")
		if n := len(f.have(2)); n != 21 {
			f.Errorf("%d hosts have it", n)
		}
		if r, err := release.Get(f.Context(), f, "sale"); err != nil || len(r.Changes) != 2 {
			f.Errorf("%+v, %v", r, err)
		}
		if err := f.begin("sale", "max: 3", rollout.How{}, "1%"); !errors.Is(err,
			release.ErrNameTaken) {
			f.Errorf("%v", err)
		}
		<-time.After(15 * time.Minute) // the plan forgets it
		if n := len(f.have(2)); n != 21 {
			f.Errorf("%d hosts have it later", n)
		}
		for _, h := range f.hosts[:20] {
			h.mu.Lock()
			if !slices.Equal(h.seen, []int{2}) {
				f.Errorf("%s has seen %v", h.name, h.seen)
			}
			h.mu.Unlock()
		}
	})
}

// goesBack begins a release that is to go back by itself.
func (f *fleet) goesBack(name, text string, how rollout.How, why string) {
	f.Helper()
	if err := f.begin(name, text, how, "1%", "10%"); err != nil {
		f.Fatal(err)
	}
	f.wants(f.until(name, ended), rollout.Back, why)
	<-time.After(3 * time.Second)
	if n := len(f.have(1)); n != len(f.hosts) {
		f.Errorf("%s: %d hosts are as before", name, n)
	}
	for _, h := range f.hosts {
		if err := errors.Join(h.a.Err(), h.b.Err()); err != nil {
			f.Error(err)
		}
	}
}

func TestGoesBack(t *testing.T) {
	picky := config.WithHealth(func(l limits) error {
		if l.Max == 13 {
			return errors.New("half of the calls fail")
		}
		return nil
	})
	onFleet(t, 10, func(f *fleet) {
		f.goesBack("typo", "max: many", rollout.How{}, `want int, found "many"`)
		f.goesBack("metric", "max: 13", rollout.How{}, "half of the calls fail")

		// The instances are ill where the value is 2.
		state := func(h *host, is string) {
			f.put("/services/shop/"+h.name, fmt.Sprintf(`{"addr":"10.0.0.1:80","state":%q,"why":"no stock"}`, is))
		}
		for _, h := range f.hosts {
			state(h, "passing")
			h.a.OnChange(func(l limits) {
				if l.Max == 2 {
					state(h, "critical")
				}
			})
		}
		f.goesBack("service", "max: 2", rollout.How{Services: []string{"/services/shop"}},
			"1 of 1 canary instances of /services/shop became unhealthy, compared with 0 of 9 other instances: web-")
		for _, h := range f.hosts {
			state(h, "passing")
		}

		// Somebody else changes a value.
		if err := f.begin("late", "max: 3", rollout.How{}, "zone=0"); err != nil {
			f.Fatal(err)
		}
		f.until("late", at(0))
		if err := f.hosts[0].a.Update(f.Context(),
			func(l *limits) error { l.Max++; return nil }); err != nil {
			f.Error(err)
		}
		f.wants(f.until("late", ended), rollout.Back, "values have changed")
		synctest.Wait()
		if v := f.hosts[0].a.Load(); v.Max != 2 {
			f.Errorf("%+v", v)
		}
	}, picky)
}

// A metric that the program names decides. One that nobody has stops the release.
func TestMetrics(t *testing.T) {
	var rate atomic.Value // of errors, by the value of the host
	rate.Store(func(max int) float64 { return 0 })
	onFleet(t, 5, func(f *fleet) {
		errors := func(now func(max int) float64) { rate.Store(now) }
		while := func(text string) rollout.How { return rollout.How{While: []string{text}} }
		errors(func(max int) float64 { return float64(max) / 100 })
		f.goesBack("many", "max: 3", while("errors<0.02"), ": errors is 0.03: want errors<0.02")

		begun := time.Now() // a short peak does no harm, and neither does a metric without a value
		errors(func(int) float64 {
			switch age := time.Since(begun); {
			case age < 10*time.Second:
				return math.NaN()
			case age < 12*time.Second:
				return 1
			}
			return 0
		})
		if err := f.begin("few", "max: 4", while("errors<0.02"), "50%"); err != nil {
			f.Fatal(err)
		}
		f.wants(f.until("few", ended), rollout.Released, "")

		if err := f.begin("none", "max: 5", while("latency<1"), "50%"); err != nil {
			f.Fatal(err)
		}
		f.wants(f.until("none", ended), rollout.Paused, "hosts with the release report latency: ")
		if err := f.begin("bad", "max: 5", while("errors"), "50%"); err == nil {
			f.Error("it has begun with a bad condition")
		}
	}, func(v *config.Value[limits]) {
		config.WithMetric[limits]("errors", func() float64 {
			return rate.Load().(func(int) float64)(v.Load().Max)
		})(v)
	})
}

// People end a release, or stop it for a while. Who steers goes no further without evidence.
func TestByHand(t *testing.T) {
	onFleet(t, 4, func(f *fleet) {
		ctx := f.Context()
		if err := f.begin("sale", "max: 2", rollout.How{Services: []string{"/services/none"}},
			"50%"); err != nil {
			f.Fatal(err)
		}
		f.wants(f.until("sale", ended), rollout.Paused, "no instance of /services/none was healthy")
		if _, err := rollout.Resume(ctx, f, "sale", "ann"); err != nil {
			f.Error(err)
		}
		f.until("sale", at(0))
		if _, err := rollout.Pause(ctx, f, "sale", "ann"); err != nil {
			f.Error(err)
		}
		<-time.After(time.Hour)
		f.wants(f.until("sale", ended), rollout.Paused, "paused by ann")
		if n := len(f.have(2)); n != 2 {
			f.Errorf("%d hosts have it", n)
		}
		if _, err := rollout.Withdraw(ctx, f, "sale", "joe", "no stock"); err != nil {
			f.Error(err)
		}
		if n := len(f.have(1)); n != 4 {
			f.Errorf("%d hosts are as before", n)
		}
		if _, err := rollout.Withdraw(ctx, f, "sale", "joe", ""); !errors.Is(err,
			rollout.ErrState) {
			f.Errorf("%v", err)
		}
		if err := f.begin("nobody", "max: 2", rollout.How{}, "web-9"); err != nil {
			f.Fatal(err)
		}
		f.wants(f.until("nobody", ended), rollout.Paused, "no host of stage web-9")
		if _, err := rollout.Withdraw(ctx, f, "nobody", "", ""); err != nil {
			f.Error(err)
		}

		// A value that only the release has had, and one that it deletes.
		v, err := config.Bind(ctx, config.On(f, config.Host{Name: "web-0"}), "/config/new",
			config.YAML, config.WithDefault(limits{7}))
		if err != nil {
			f.Fatal(err)
		}
		defer v.Close()
		all := release.Release{Name: "new", Changes: []release.Change{
			{Path: "/config/new", Value: []byte("max: 8")}, {Path: "/config/a", Delete: true}}}
		how := rollout.How{Stages: []rollout.Stage{{Hosts: []string{"web-0"}}}}
		if _, err := rollout.Begin(ctx, f, all, how); err != nil {
			f.Fatal(err)
		}
		f.until("new", at(0))
		synctest.Wait()
		if v.Load().Max != 8 || !errors.Is(f.hosts[0].a.Err(), tiers.ErrNoNode) ||
			f.hosts[1].a.Err() != nil {
			f.Errorf("%v, %v", v.Load(), f.hosts[0].a.Err())
		}
		if _, err := rollout.Withdraw(ctx, f, "new", "", ""); err != nil {
			f.Error(err)
		}
		synctest.Wait()
		if v.Load().Max != 7 || v.Err() != nil || f.hosts[0].a.Err() != nil {
			f.Errorf("%v, %v, %v", v.Load(), v.Err(), f.hosts[0].a.Err())
		}

		// Everybody may write staged values, so they don't count where that is not so for the
		// znode.
		if err := f.begin("open", "max: 2", rollout.How{For: time.Hour}, "50%"); err != nil {
			f.Fatal(err)
		}
		f.until("open", at(0))
		own := []tiers.ACL{{Perms: tiers.PermRead, Who: tiers.Anyone}}
		op := tiers.Op{Kind: tiers.OpSetACL, Path: "/config/a", ACL: own, Version: tiers.AnyVersion}
		if _, err := tiers.Do(ctx, f.tier, tiers.Txn{Ops: []tiers.Op{op}}); err != nil {
			f.Fatal(err)
		}
		<-time.After(time.Minute)
		if n := len(f.have(1)); n != 4 {
			f.Errorf("%d hosts are as before", n)
		}
		f.wants(f.until("open", ended), rollout.Back, "/config/a: permission denied")
		if err := f.begin("own", "max: 2", rollout.How{}, "1%"); !errors.Is(err,
			rollout.ErrProtected) {
			f.Errorf("%v", err)
		}
	})
}

// A program that starts on a host of a stage can't read the new value: it starts with the former
// one, and the release goes back.
func TestStartsWithABadValue(t *testing.T) {
	onFleet(t, 1, func(f *fleet) {
		if err := f.begin("sale", "max: 2000", rollout.How{For: time.Minute},
			"zone=0"); err != nil {
			f.Fatal(err)
		}
		f.until("sale", at(0))
		on := config.On(f, config.Host{Name: "web-0", Labels: map[string]string{"zone": "0"}})
		v, err := config.Bind[struct{ Max int8 }](f.Context(), on, "/config/b", config.YAML)
		if err != nil {
			f.Fatal(err)
		}
		defer v.Close()
		if got := v.Load().Max; got != 1 || v.Err() != nil {
			f.Errorf("%d, %v", got, v.Err())
		}
		f.wants(f.until("sale", ended), rollout.Back, "web-0: decode /config/b at version 1")
	})
}
