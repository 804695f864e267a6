package readonly_test

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/readonly"
	"github.com/strata-coord/strata/tiers/tiertest"
	"github.com/strata-coord/strata/tiers/tiertest/memtier"
)

// fakeReplica is a member's replica of the leader's tree. It lags until catchUp is called.
type fakeReplica struct {
	leader *memtier.Tier
	local  *memtier.Tier

	mu    sync.Mutex
	log   []tiers.Txn // committed but not yet applied locally; guarded by mu
	fresh time.Time   // zero until the first catchUp; guarded by mu
}

func newFakeReplica(t *testing.T) *fakeReplica {
	c := &fakeReplica{leader: memtier.New(memtier.Options{}), local: memtier.New(memtier.Options{})}
	t.Cleanup(func() {
		c.leader.Close()
		c.local.Close()
	})
	return c
}

// write commits ops on the leader without applying them to the replica.
func (c *fakeReplica) write(t *testing.T, ops ...tiers.Op) tiers.Zxid {
	t.Helper()
	txn := tiers.Txn{Ops: ops}
	r, err := tiers.Do(t.Context(), c.leader, txn)
	if err != nil {
		t.Fatal(err)
	}
	c.mu.Lock()
	c.log = append(c.log, txn)
	c.mu.Unlock()
	return r.Zxid
}

func (c *fakeReplica) catchUp(t *testing.T) {
	t.Helper()
	c.mu.Lock()
	defer c.mu.Unlock()
	at := time.Now()
	for _, txn := range c.log {
		if _, err := tiers.Do(t.Context(), c.local, txn); err != nil {
			t.Fatal(err)
		}
	}
	c.log, c.fresh = nil, at
}

func (c *fakeReplica) ReadLocal(q tiers.Query) (tiers.View, error) {
	q.AtLeast = 0
	return c.local.Read(context.Background(), q)
}

func (c *fakeReplica) FollowLocal(
	ctx context.Context, q tiers.Query, after *tiers.Pending,
) *tiers.Pending {
	return c.local.Follow(ctx, q, after)
}

func (c *fakeReplica) ReadPlaced(tiers.Query, *tiers.Pending) (tiers.View, bool, error) {
	return tiers.View{}, false, nil
}

func (c *fakeReplica) CaughtUp() (time.Time, bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.fresh, !c.fresh.IsZero()
}

func (c *fakeReplica) WaitZxid(ctx context.Context, z tiers.Zxid) error {
	_, err := c.local.Read(ctx, tiers.Query{Path: "/", Want: tiers.WantNothing, AtLeast: z})
	return err
}

func create(path, data string) tiers.Op {
	return tiers.Op{Kind: tiers.OpCreate, Path: path, Data: []byte(data), ACL: tiers.OpenACL}
}

func set(path, data string) tiers.Op {
	return tiers.Op{Kind: tiers.OpSetData, Path: path, Data: []byte(data), Version: tiers.AnyVersion}
}

func data(path string) tiers.Query { return tiers.Query{Path: path, Want: tiers.WantData} }

// follow calls Follow and waits for the view.
func follow(t *testing.T, tier tiers.Tier, q tiers.Query) (tiers.View, error) {
	t.Helper()
	r, err := tier.Follow(t.Context(), q, nil).Wait(t.Context())
	return r.View, err
}

func read(t *testing.T, tier tiers.Tier, q tiers.Query) (tiers.View, error) {
	t.Helper()
	return tier.Read(t.Context(), q)
}

var readers = map[string]func(*testing.T, tiers.Tier, tiers.Query) (tiers.View, error){"Read": read,
	"Follow": follow}

func TestReadsAreLocalAndReportStaleness(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		c := newFakeReplica(t)
		tier := readonly.New(c, c.leader, readonly.Options{})
		z := c.write(t, create("/x", "old"))
		c.catchUp(t)
		<-time.After(3 * time.Second)
		c.write(t, set("/x", "new"))
		for name, read := range readers {
			v, err := read(t, tier, data("/x"))
			if err != nil || string(v.Data) != "old" || v.Zxid != z || v.Staleness != 3*time.Second {
				t.Errorf("%s = %q at zxid %v with staleness %v, %v; want the old data, 3s stale",
					name, v.Data, v.Zxid, v.Staleness, err)
			}
			v, err = read(t, tier, tiers.Query{Path: "/y"})
			if !errors.Is(err, tiers.ErrNoNode) || v.Staleness != 3*time.Second || v.Zxid != z {
				t.Errorf("%s of a missing znode = staleness %v at zxid %v, %v; want 3s and ErrNoNode",
					name, v.Staleness, v.Zxid, err)
			}
			q := data("/x")
			q.Fresh = true
			if v, err = read(t, tier, q); err != nil || string(v.Data) != "new" || v.Staleness != 0 {
				t.Errorf("fresh %s = %q with staleness %v, %v; want new with 0",
					name, v.Data, v.Staleness, err)
			}
		}
		c.catchUp(t)
		if v, err := tier.Read(t.Context(), data("/x")); err != nil || string(v.Data) != "new" ||
			v.Staleness != 0 {
			t.Errorf("Read() after catching up = %q with staleness %v, %v; want new with 0",
				v.Data, v.Staleness, err)
		}
	})
}

func TestReadsFailUntilFirstCatchUp(t *testing.T) {
	c := newFakeReplica(t)
	tier := readonly.New(c, c.leader, readonly.Options{})
	c.write(t, create("/x", ""))
	for name, read := range readers {
		_, err := read(t, tier, data("/x"))
		se := (*tiers.StaleError)(nil)
		if !errors.As(err, &se) || !errors.Is(err, tiers.ErrStale) || se.Known || se.Path != "/x" {
			t.Errorf("%s = %v, want a StaleError for /x with unknown staleness", name, err)
		}
	}
	c.catchUp(t)
	for name, read := range readers {
		if _, err := read(t, tier, data("/x")); err != nil {
			t.Errorf("%s after catching up = %v, want nil", name, err)
		}
	}
}

type recorder struct {
	mu     sync.Mutex
	events []tiers.Event
}

func (r *recorder) Notify(ev tiers.Event) {
	r.mu.Lock()
	r.events = append(r.events, ev)
	r.mu.Unlock()
}

func TestReadsFailBeyondMaxStaleness(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		c := newFakeReplica(t)
		tier := readonly.New(c, c.leader, readonly.Options{MaxStaleness: 10 * time.Second})
		if got := tier.Contract("/x"); got.Tier != "readonly" || got.Linearizable ||
			got.MaxStaleness != 10*time.Second || !got.Multi || !got.ReplicatedZxids {
			t.Errorf("Contract() = %+v, want readonly with MaxStaleness 10s, Multi and ReplicatedZxids",
				got)
		}
		c.write(t, create("/x", "1"))
		c.catchUp(t)
		<-time.After(10 * time.Second)
		w := new(recorder)
		for name, read := range readers {
			if v, err := read(t, tier, data("/x")); err != nil || v.Staleness != 10*time.Second {
				t.Errorf("%s at the bound = staleness %v, %v; want 10s, nil", name, v.Staleness, err)
			}
		}
		<-time.After(time.Millisecond)
		for name, read := range readers {
			q := data("/x")
			q.Watch = &tiers.WatchSpec{Watcher: w, Scope: tiers.ScopeData}
			_, err := read(t, tier, q)
			se := (*tiers.StaleError)(nil)
			if !errors.As(err, &se) || !se.Known ||
				se.Staleness != 10*time.Second+time.Millisecond || se.Bound != 10*time.Second {
				t.Errorf("%s beyond the bound = %v, want a StaleError of 10.001s with bound 10s",
					name, err)
			}
			q = data("/x")
			q.Fresh = true
			if _, err := read(t, tier, q); err != nil {
				t.Errorf("fresh %s beyond the bound = %v, want nil", name, err)
			}
		}
		if c.local.HasWatch(w, "/x", tiers.ScopeAny) {
			t.Error("a rejected read set its watch")
		}
		c.catchUp(t)
		for name, read := range readers {
			if _, err := read(t, tier, data("/x")); err != nil {
				t.Errorf("%s after catching up = %v, want nil", name, err)
			}
		}
	})
}

func TestReadWaitsForAtLeastZxid(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		c := newFakeReplica(t)
		tier := readonly.New(c, c.leader, readonly.Options{})
		c.write(t, create("/x", "old"))
		c.catchUp(t)
		z := c.write(t, set("/x", "new"))

		q := data("/x")
		q.AtLeast = z
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if _, err := tier.Read(ctx, q); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("Read() of an unapplied zxid = %v, want DeadlineExceeded", err)
		}
		got := make(chan string)
		go func() {
			v, err := tier.Read(t.Context(), q)
			got <- fmt.Sprintf("%s %v", v.Data, err)
		}()
		synctest.Wait()
		c.catchUp(t)
		if s := <-got; s != "new <nil>" {
			t.Errorf("Read() after catching up = %s, want new <nil>", s)
		}
	})
}

func TestReadFallsBackToOwningTierIfReplicaLacksRequiredZxid(t *testing.T) {
	c := newFakeReplica(t)
	tier := readonly.New(c, c.leader, readonly.Options{})
	c.write(t, create("/x", "old"))
	c.catchUp(t)
	q := data("/x")
	q.AtLeast = c.write(t, set("/x", "new"))
	if v, err := follow(t, tier, q); err != nil || string(v.Data) != "new" {
		t.Errorf("Follow() = %q, %v; want new", v.Data, err)
	}
}

// currentReplica reads the tree itself, so it never lags.
type currentReplica struct{ *memtier.Tier }

func (w currentReplica) ReadLocal(q tiers.Query) (tiers.View, error) {
	return w.Read(context.Background(), q)
}
func (w currentReplica) FollowLocal(
	ctx context.Context, q tiers.Query, after *tiers.Pending,
) *tiers.Pending {
	return w.Follow(ctx, q, after)
}
func (w currentReplica) ReadPlaced(tiers.Query, *tiers.Pending) (tiers.View, bool, error) {
	return tiers.View{}, false, nil
}
func (w currentReplica) CaughtUp() (time.Time, bool) { return time.Now(), true }
func (w currentReplica) WaitZxid(ctx context.Context, z tiers.Zxid) error {
	_, err := w.Read(ctx, tiers.Query{Path: "/", Want: tiers.WantNothing, AtLeast: z})
	return err
}

func TestReadonlyTierConformsToTierContract(t *testing.T) {
	for name, routed := range map[string]bool{"Standalone": false, "Routed": true} {
		t.Run(name, func(t *testing.T) {
			tiertest.Run(t, tiertest.Harness{Bubble: faketime.Test, Base: "/config",
				Histories: true, New: func(t *testing.T, _ int) *tiertest.Cluster {
					strong := memtier.New(memtier.Options{Mounts: []string{"/config"}, Histories: 10})
					t.Cleanup(strong.Close)
					var tier tiers.Tier = readonly.New(currentReplica{strong}, strong,
						readonly.Options{MaxStaleness: time.Minute})
					if routed {
						r, err := tiers.NewRouter(strong, tiers.Route{Prefix: "/config", Tier: tier})
						if err != nil {
							t.Fatal(err)
						}
						tier = r
					}
					return &tiertest.Cluster{Members: []tiertest.Member{{Tier: tier}}}
				}})
		})
	}
}

// Pipelined reads reflect exactly the writes submitted before them.
func TestFollowKeepsRequestOrder(t *testing.T) {
	strong := memtier.New(memtier.Options{})
	defer strong.Close()
	tier := readonly.New(currentReplica{strong}, strong, readonly.Options{MaxStaleness: time.Minute})
	release := strong.Hold()
	last := tier.Submit(t.Context(), tiers.Txn{Ops: []tiers.Op{create("/x", "0")}})
	var reads []*tiers.Pending
	for i := range 10 {
		a := tier.Follow(t.Context(), data("/x"), last)
		b := tier.Follow(t.Context(), data("/x"), a)
		reads = append(reads, a, b)
		last = tier.Submit(t.Context(), tiers.Txn{Ops: []tiers.Op{set("/x", fmt.Sprint(i+1))}})
	}
	release()
	for i, p := range reads {
		r, err := p.Wait(t.Context())
		if err != nil || string(r.View.Data) != fmt.Sprint(i/2) {
			t.Errorf("read %d = %q, %v; want %d", i, r.View.Data, err, i/2)
		}
	}
}

// A session's reads stay ordered across the strong and readonly routes of one tree. The in-memory
// tier rejects a Follow after a Pending that it cannot order.
func TestFollowKeepsRequestOrderAcrossRoutes(t *testing.T) {
	strong := memtier.New(memtier.Options{Mounts: []string{"/config"}})
	defer strong.Close()
	r, err := tiers.NewRouter(strong,
		tiers.Route{Prefix: "/config",
			Tier: readonly.New(currentReplica{strong}, strong, readonly.Options{})})
	if err != nil {
		t.Fatal(err)
	}
	release := strong.Hold()
	var reads []*tiers.Pending
	r.Submit(t.Context(), tiers.Txn{Session: 1,
		Ops: []tiers.Op{create("/config/x", ""), create("/x", "")}})
	for i := range 10 {
		last := r.Submit(t.Context(),
			tiers.Txn{Session: 1, Ops: []tiers.Op{set("/config/x", fmt.Sprint(i)),
				set("/x", fmt.Sprint(i))}})
		for _, path := range []string{"/config/x", "/x", "/config/x", "/config/x"} {
			last = r.Follow(t.Context(), data(path), last)
			reads = append(reads, last)
		}
	}
	release()
	for i, p := range reads {
		rec, err := p.Wait(t.Context())
		if err != nil || string(rec.View.Data) != fmt.Sprint(i/4) {
			t.Errorf("read %d = %q, %v; want %d", i, rec.View.Data, err, i/4)
		}
	}
}

// The owning tier orders a read after a readonly read without waiting for its response.
func TestOwningTierCanFollowReadonlyRead(t *testing.T) {
	strong := memtier.New(memtier.Options{})
	defer strong.Close()
	tier := readonly.New(currentReplica{strong}, strong, readonly.Options{})
	release := strong.Hold()
	last := tier.Submit(t.Context(), tiers.Txn{Ops: []tiers.Op{create("/x", "before")}})
	for range 2 {
		last = strong.Follow(t.Context(), data("/x"), tier.Follow(t.Context(), data("/x"), last))
	}
	tier.Submit(t.Context(), tiers.Txn{Ops: []tiers.Op{set("/x", "after")}})
	release()
	if r, err := last.Wait(t.Context()); err != nil || string(r.View.Data) != "before" {
		t.Errorf("Follow() = %q, %v; want before", r.View.Data, err)
	}
}

// Queueing time counts toward staleness, since the age of the result is otherwise unknown.
func TestFollowFailsAfterWaitingBeyondMaxStaleness(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		strong := memtier.New(memtier.Options{})
		defer strong.Close()
		tier := readonly.New(currentReplica{strong}, strong,
			readonly.Options{MaxStaleness: time.Second})
		release := strong.Hold()
		p := tier.Follow(t.Context(), data("/"), nil)
		<-time.After(2 * time.Second)
		release()
		if _, err := p.Wait(t.Context()); !errors.Is(err, tiers.ErrStale) {
			t.Errorf("Follow() = %v, want ErrStale", err)
		}
	})
}

func TestReadonlyRouteSharesTreeWithStrongRoute(t *testing.T) {
	strong := memtier.New(memtier.Options{})
	defer strong.Close()
	ro := readonly.New(currentReplica{strong}, strong, readonly.Options{})
	r, err := tiers.NewRouter(strong, tiers.Route{Prefix: "/config", Tier: ro})
	if err != nil {
		t.Fatal(err)
	}
	if v, err := r.Read(t.Context(),
		tiers.Query{Path: "/", Want: tiers.WantChildren}); err != nil || len(v.Children) != 1 ||
		v.Stat.NumChildren != 1 {
		t.Errorf("children of / = %v, %+v, %v; want one child and no mount point",
			v.Children, v.Stat, err)
	}
	if _, err := tiers.Do(t.Context(), r,
		tiers.Txn{Ops: []tiers.Op{create("/config", "1"), create("/locks", "2")}}); err != nil {
		t.Errorf("transaction across both routes = %v, want nil", err)
	}
	if v, err := r.Read(t.Context(), data("/config")); err != nil || string(v.Data) != "1" {
		t.Errorf("Read(/config) = %q, %v; want 1", v.Data, err)
	}
	w := new(recorder)
	if err := r.AddWatch("/", tiers.ScopeRecursive, w); err != nil {
		t.Fatal(err)
	}
	if _, err := tiers.Do(t.Context(), r, tiers.Txn{Ops: []tiers.Op{set("/config", "3")}}); err != nil {
		t.Fatal(err)
	}
	if len(w.events) != 1 || w.events[0].Type != tiers.NodeDataChanged {
		t.Errorf("events = %v, want one NodeDataChanged", w.events)
	}
	if !ro.HasWatch(w, "/", tiers.ScopeRecursive) || !r.Unwatch(w, "", tiers.ScopeAny) ||
		r.HasWatch(w, "/", tiers.ScopeRecursive) {
		t.Error("the watch must be visible on the readonly tier and removable through the router")
	}
}

func TestLaggingReplicaDoesNotRejectValidWrites(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		c := newFakeReplica(t)
		tier := readonly.New(c, c.leader, readonly.Options{})
		c.write(t, create("/old", ""))
		c.catchUp(t)
		c.write(t, create("/new", ""))
		c.write(t, tiers.Op{Kind: tiers.OpDelete, Path: "/old", Version: -1})
		for _, op := range []tiers.Op{set("/new", "1"), create("/new/x", ""), create("/old", "")} {
			if _, err := tiers.Do(t.Context(), tier, tiers.Txn{Ops: []tiers.Op{op}}); err != nil {
				t.Errorf("%v %s = %v, want nil", op.Kind, op.Path, err)
			}
		}
		if _, err := tiers.Do(t.Context(), tier,
			tiers.Txn{Ops: []tiers.Op{create("/old", "")}}); !errors.Is(err, tiers.ErrNodeExists) {
			t.Errorf("second create of /old = %v, want ErrNodeExists", err)
		}
	})
}

func TestRestoringWatchRequiresClientZxidButIgnoresMaxStaleness(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		c := newFakeReplica(t)
		tier := readonly.New(c, c.leader, readonly.Options{MaxStaleness: time.Second})
		applied := c.write(t, create("/x", "1"))
		c.catchUp(t)
		pending := c.write(t, create("/y", "1"))
		rearm := func(path string, since tiers.Zxid) (tiers.View, error) {
			return tier.Read(t.Context(), tiers.Query{Path: path, Prefix: true, Watch: &tiers.WatchSpec{
				Watcher: new(recorder), Scope: tiers.ScopeData, Rearm: true, Since: since,
			}})
		}
		if _, err := rearm("/y", pending); !errors.Is(err, tiers.ErrStale) {
			t.Errorf("lagging replica: got %v, want ErrStale", err)
		}
		<-time.After(time.Minute)
		if v, err := rearm("/x", applied); err != nil || !v.Armed {
			t.Errorf("stale replica: armed %v, error %v", v.Armed, err)
		}
	})
}
