package config_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/strata-coord/strata/coord/config"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/tiertest/memtier"
)

const path = "/config/features"

type features struct {
	Checkout string   `json:"checkout" yaml:"checkout"`
	Limit    int      `json:"limit" yaml:"limit"`
	Regions  []string `json:"regions" yaml:"regions"`
}

// node is an in-memory member. In a synctest bubble, settle waits until every Value is up to date.
type node struct {
	*memtier.Tier
	settle func()
}

func (n node) node() config.Node { return reader{n} }

type reader struct{ tier tiers.Tier }

func (r reader) Tier() tiers.Tier { return r.tier }

// withNode runs f on fake time. It fails if a goroutine or a watch is leaked.
func withNode(t *testing.T, f func(t *testing.T, n node)) {
	t.Helper()
	t.Parallel()
	faketime.Test(t, func(t *testing.T) {
		tier := memtier.New(memtier.Options{})
		defer tier.Close()
		f(t, node{tier, synctest.Wait})
		if _, _, watches := tier.WatchStats(); watches != 0 {
			t.Errorf("%d watches leaked", watches)
		}
	})
}

// newNode returns an in-memory member that runs on real time.
func newNode(t *testing.T) node {
	tier := memtier.New(memtier.Options{})
	t.Cleanup(tier.Close)
	return node{tier, func() {}}
}

func (n node) write(t *testing.T, data string) {
	t.Helper()
	do := func(op tiers.Op) error {
		_, err := tiers.Do(t.Context(), n, tiers.Txn{Ops: []tiers.Op{op}})
		return err
	}
	err := do(tiers.Op{Kind: tiers.OpSetData, Path: path, Data: []byte(data),
		Version: tiers.AnyVersion})
	if errors.Is(err, tiers.ErrNoNode) {
		// The parent may already exist.
		_ = do(tiers.Op{Kind: tiers.OpCreate, Path: "/config", ACL: tiers.OpenACL})
		err = do(tiers.Op{Kind: tiers.OpCreate, Path: path, Data: []byte(data), ACL: tiers.OpenACL})
	}
	if err != nil {
		t.Fatal(err)
	}
	n.settle()
}

func (n node) remove(t *testing.T) {
	t.Helper()
	op := tiers.Op{Kind: tiers.OpDelete, Path: path, Version: tiers.AnyVersion}
	if _, err := tiers.Do(t.Context(), n, tiers.Txn{Ops: []tiers.Op{op}}); err != nil {
		t.Fatal(err)
	}
	synctest.Wait()
}

func bind(t *testing.T, n node, opts ...config.Option[features]) *config.Value[features] {
	t.Helper()
	v, err := config.Bind(t.Context(), n.node(), path, config.JSON, opts...)
	if err != nil {
		t.Fatal(err)
	}
	return v
}

// wantValue checks the value and the error that it reports.
func wantValue(t *testing.T, v *config.Value[features], checkout string, is error) {
	t.Helper()
	if got := v.Load().Checkout; got != checkout {
		t.Errorf("Load: checkout %q, want %q", got, checkout)
	}
	if err := v.Err(); !errors.Is(err, is) {
		t.Errorf("Err = %v, want %v", err, is)
	}
}

func TestValueReflectsZnodeCreationAndUpdates(t *testing.T) {
	withNode(t, func(t *testing.T, n node) {
		v := bind(t, n)
		defer v.Close()
		wantValue(t, v, "", nil)
		n.write(t, `{"checkout":"old"}`)
		wantValue(t, v, "old", nil)
		n.write(t, `{"checkout":"new","unknown":1}`)
		wantValue(t, v, "new", nil)
		<-v.Changed()
		select {
		case <-v.Changed():
			t.Error("Changed signaled twice, want consecutive changes coalesced")
		default:
		}
	})
}

func TestDefaultAppliesUntilValueIsCreated(t *testing.T) {
	withNode(t, func(t *testing.T, n node) {
		v := bind(t, n, config.WithDefault(features{Checkout: "default"}))
		defer v.Close()
		wantValue(t, v, "default", nil)
		n.write(t, `{"checkout":"set"}`)
		wantValue(t, v, "set", nil)
	})
}

func TestBadValueKeepsTheLastGoodOne(t *testing.T) {
	withNode(t, func(t *testing.T, n node) {
		n.write(t, `{"checkout":"good"}`)
		v := bind(t, n)
		defer v.Close()
		n.write(t, `{"checkout":`)
		var bad *config.DecodeError
		if !errors.As(v.Err(), &bad) || bad.Path != path || bad.Version != 1 {
			t.Errorf("Err = %#v, want a DecodeError of %s at version 1", v.Err(), path)
		}
		wantValue(t, v, "good", v.Err())
		<-v.Changed() // signals the change of Err
		n.remove(t)
		wantValue(t, v, "good", tiers.ErrNoNode)
		<-v.Changed()
		n.write(t, `{"checkout":`)
		if !errors.As(v.Err(), &bad) {
			t.Errorf("Err for the same invalid value after a deletion = %v, want a DecodeError",
				v.Err())
		}
		n.write(t, `{"checkout":"good"}`)
		wantValue(t, v, "good", nil)
	})
}

func TestBindFailsOnUndecodableValueWithoutDefault(t *testing.T) {
	withNode(t, func(t *testing.T, n node) {
		n.write(t, ``)
		_, err := config.Bind[features](t.Context(), n.node(), path, config.JSON)
		var bad *config.DecodeError
		if !errors.As(err, &bad) {
			t.Errorf("Bind = %v, want a DecodeError", err)
		}
		v := bind(t, n, config.WithDefault(features{Checkout: "default"}))
		defer v.Close()
		if !errors.As(v.Err(), &bad) {
			t.Errorf("Err = %v, want a DecodeError", v.Err())
		}
		wantValue(t, v, "default", v.Err())
		n.write(t, `{"checkout":"good"}`)
		wantValue(t, v, "good", nil)
	})
}

func TestDeletionKeepsTheLastGoodValue(t *testing.T) {
	withNode(t, func(t *testing.T, n node) {
		n.write(t, `{"checkout":"good"}`)
		v := bind(t, n)
		defer v.Close()
		n.remove(t)
		wantValue(t, v, "good", tiers.ErrNoNode)
		n.write(t, `{"checkout":"again"}`)
		wantValue(t, v, "again", nil)
	})
}

func TestLoadWorksWhileTierIsUnavailable(t *testing.T) {
	withNode(t, func(t *testing.T, n node) {
		n.write(t, `{"checkout":"good"}`)
		v := bind(t, n)
		defer v.Close()
		n.write(t, `{"checkout":"better"}`)
		n.SetUnavailable(fmt.Errorf("%w: no majority", tiers.ErrUnavailable))
		wantValue(t, v, "better", nil)
		if err := v.Set(t.Context(), features{}); !errors.Is(err, tiers.ErrUnavailable) {
			t.Errorf("Set = %v, want ErrUnavailable", err)
		}
		n.SetUnavailable(nil)
		n.write(t, `{"checkout":"best"}`)
		wantValue(t, v, "best", nil)
	})
}

// flaky fails reads while err is set, and records the watcher of path.
type flaky struct {
	tiers.Tier
	mu      sync.Mutex
	err     error
	watcher tiers.Watcher
}

func (f *flaky) AddWatch(at string, scope tiers.Scope, w tiers.Watcher) error {
	if at == path {
		f.watcher = w
	}
	return f.Tier.AddWatch(at, scope, w)
}

func (f *flaky) fail(err error) {
	f.mu.Lock()
	f.err = err
	f.mu.Unlock()
}

func (f *flaky) Read(ctx context.Context, q tiers.Query) (tiers.View, error) {
	f.mu.Lock()
	err := f.err
	f.mu.Unlock()
	if err != nil {
		return tiers.View{}, err
	}
	return f.Tier.Read(ctx, q)
}

func TestFailedReadIsReportedAndRetried(t *testing.T) {
	withNode(t, func(t *testing.T, n node) {
		n.write(t, `{"checkout":"good"}`)
		f := &flaky{Tier: n}
		v, err := config.Bind[features](t.Context(), reader{f}, path, config.JSON)
		if err != nil {
			t.Fatal(err)
		}
		defer v.Close()
		f.fail(&tiers.StaleError{Path: path})
		n.write(t, `{"checkout":"new"}`)
		wantValue(t, v, "good", tiers.ErrStale)
		<-v.Changed()
		<-time.After(time.Minute) // long enough for many retries
		select {
		case <-v.Changed():
			t.Error("Changed signaled again for the same error")
		default:
		}
		f.fail(nil)
		<-v.Changed() // after the retry backoff
		wantValue(t, v, "new", nil)
	})
}

func TestBindWaitsForTheFirstRead(t *testing.T) {
	withNode(t, func(t *testing.T, n node) {
		n.write(t, `{"checkout":"good"}`)
		f := &flaky{Tier: n, err: tiers.ErrUnavailable}
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		if _, err := config.Bind[features](ctx, reader{f}, path, config.JSON); !errors.Is(err,
			tiers.ErrUnavailable) {
			t.Errorf("Bind while the tier is unavailable = %v, want ErrUnavailable", err)
		}
		if n.HasWatch(f.watcher, path, tiers.ScopePersistent) {
			t.Error("a failed Bind left its watch")
		}
		timer := time.AfterFunc(10*time.Second, func() { f.fail(nil) })
		defer timer.Stop()
		v, err := config.Bind[features](t.Context(), reader{f}, path, config.JSON)
		if err != nil {
			t.Fatal(err)
		}
		if !n.HasWatch(f.watcher, path, tiers.ScopePersistent) {
			t.Error("a bound value has no watch")
		}
		defer v.Close()
		wantValue(t, v, "good", nil)
	})
}

func TestCloseStopsUpdatesAndKeepsValue(t *testing.T) {
	withNode(t, func(t *testing.T, n node) {
		n.write(t, `{"checkout":"good"}`)
		v := bind(t, n)
		v.Close()
		v.Close()
		if _, open := <-v.Changed(); open {
			t.Error("Changed is still open")
		}
		n.write(t, `{"checkout":"new"}`)
		wantValue(t, v, "good", nil)
	})
}

func TestYAMLValueLoadsAndReportsErrors(t *testing.T) {
	withNode(t, func(t *testing.T, n node) {
		n.write(t, "checkout: new\nregions:\n- eu\n- us\n")
		v, err := config.Bind[features](t.Context(), n.node(), path, config.YAML)
		if err != nil {
			t.Fatal(err)
		}
		defer v.Close()
		if got := v.Load(); got.Checkout != "new" || len(got.Regions) != 2 {
			t.Errorf("Load = %+v, want checkout new and two regions", got)
		}
		if err := v.Set(t.Context(), features{Checkout: "newer", Limit: 3}); err != nil {
			t.Fatal(err)
		}
		wantValue(t, v, "newer", nil)
		n.write(t, "checkout: [")
		var bad *config.DecodeError
		if !errors.As(v.Err(), &bad) || strings.Contains(v.Err().Error(), "\n") {
			t.Errorf("Err = %q, want a DecodeError in one line", v.Err())
		}
		wantValue(t, v, "newer", v.Err())
	})
}

func TestBindRejectsRelativePathAndUnknownFormat(t *testing.T) {
	withNode(t, func(t *testing.T, n node) {
		if _, err := config.Bind[int](t.Context(), n.node(),
			"features", config.JSON); !errors.Is(err, tiers.ErrBadArguments) {
			t.Errorf("Bind with a relative path = %v, want ErrBadArguments", err)
		}
		n.write(t, "1")
		if _, err := config.Bind[int](t.Context(), n.node(), path,
			config.Format("ini")); err == nil {
			t.Error("Bind with an unknown format succeeded, want an error")
		}
	})
}

func TestConcurrentLoadNeverRegresses(t *testing.T) {
	withNode(t, func(t *testing.T, n node) {
		v, err := config.Bind[int](t.Context(), n.node(), path, config.JSON)
		if err != nil {
			t.Fatal(err)
		}
		defer v.Close()
		var wg sync.WaitGroup
		done := make(chan struct{})
		for range 4 {
			wg.Go(func() {
				for last := 0; ; {
					select {
					case <-done:
						return
					default:
					}
					if now := v.Load(); now < last {
						t.Errorf("Load regressed from %d to %d", last, now)
					} else {
						last = now
					}
				}
			})
		}
		for i := range 200 {
			if err := v.Set(t.Context(), i); err != nil {
				t.Error(err)
			}
		}
		close(done)
		wg.Wait()
	})
}

func withTimeout(t *testing.T, d time.Duration) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), d)
	t.Cleanup(cancel)
	return ctx
}

func TestChangedSignalsStalenessAndRecovery(t *testing.T) {
	withNode(t, func(t *testing.T, n node) {
		n.write(t, `{"checkout":"good"}`)
		v := bind(t, n)
		defer v.Close()
		<-time.After(time.Minute)
		select {
		case <-v.Changed():
			t.Error("Changed signaled without a change")
		default:
		}
		n.SetUnavailable(fmt.Errorf("%w: no majority", tiers.ErrUnavailable))
		start := time.Now()
		<-v.Changed()
		wantValue(t, v, "good", tiers.ErrUnavailable)
		if took := time.Since(start); took < 3*time.Second || took > 5*time.Second {
			t.Errorf("staleness was reported after %v, want 3s to 5s", took)
		}
		n.SetUnavailable(nil)
		<-v.Changed()
		wantValue(t, v, "good", nil)
	})
}

func TestWithIdentityCreatesPrivateValue(t *testing.T) {
	withNode(t, func(t *testing.T, n node) {
		me := config.WithIdentity[features](config.Digest("shop", "secret"))
		v := bind(t, n, me)
		defer v.Close()
		if err := v.Set(t.Context(), features{Checkout: "mine"}); err != nil {
			t.Fatal(err)
		}
		_, err := config.Bind[features](t.Context(), n.node(), path, config.JSON)
		if !errors.Is(err, tiers.ErrNoAuth) {
			t.Errorf("anonymous Bind = %v, want ErrNoAuth", err)
		}
		again := bind(t, n, me)
		defer again.Close()
		wantValue(t, again, "mine", nil)
		if err := again.Update(t.Context(), func(f *features) error {
			f.Checkout = "ours"
			return nil
		}); err != nil {
			t.Error(err)
		}
		synctest.Wait()
		wantValue(t, v, "ours", nil)
	})
}

func TestBindRejectsTooShortMaxAge(t *testing.T) {
	withNode(t, func(t *testing.T, n node) {
		_, err := config.Bind(t.Context(), n.node(), path, config.JSON,
			config.WithMaxAge[features](time.Second, nil))
		if !errors.Is(err, tiers.ErrBadArguments) {
			t.Errorf("Bind = %v, want ErrBadArguments", err)
		}
	})
}

func TestLoadAllocatesNothing(t *testing.T) {
	n := newNode(t)
	n.write(t, `{"checkout":"good","regions":["eu"]}`)
	v := bind(t, n)
	defer v.Close()
	if allocs := testing.AllocsPerRun(100, func() { loaded = v.Load() }); allocs != 0 {
		t.Errorf("Load allocates %v times, want 0", allocs)
	}
}

var loaded features

// BenchmarkLoad compares Load with its lower bound, an atomic pointer load.
func BenchmarkLoad(b *testing.B) {
	tier := memtier.New(memtier.Options{})
	defer tier.Close()
	v, err := config.Bind[features](b.Context(), reader{tier}, path, config.JSON)
	if err != nil {
		b.Fatal(err)
	}
	defer v.Close()
	b.Run("value", func(b *testing.B) {
		for range b.N {
			loaded.Limit += v.Load().Limit
		}
	})
	b.Run("pointer", func(b *testing.B) {
		var p atomic.Pointer[features]
		p.Store(new(features))
		for range b.N {
			f := *p.Load()
			loaded.Limit += f.Limit
		}
	})
}
