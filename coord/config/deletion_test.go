package config_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/strata-coord/strata/coord"
	"github.com/strata-coord/strata/coord/config"
	"github.com/strata-coord/strata/coord/config/release"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/internal/testkit/polltest"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/tiertest/memtier"
)

// readHook replaces the reads of a hookedTier. It calls next to perform the original read.
type readHook func(q tiers.Query, next func() (tiers.View, error)) (tiers.View, error)

// hookedTier is an application's view of a tier. It counts history reads, and lets a test intercept
// all reads.
type hookedTier struct {
	tiers.Tier
	hook         atomic.Pointer[readHook]
	historyReads atomic.Int64
}

func (h *hookedTier) ReadsParts() bool { return tiers.ReadsParts(h.Tier) }

func (h *hookedTier) setHook(f readHook) { h.hook.Store(&f) }

func (h *hookedTier) Read(ctx context.Context, q tiers.Query) (tiers.View, error) {
	if q.Want == tiers.WantHistory {
		h.historyReads.Add(1)
	}
	next := func() (tiers.View, error) { return h.Tier.Read(ctx, q) }
	if f := h.hook.Load(); f != nil && *f != nil {
		return (*f)(q, next)
	}
	return next()
}

// failReads makes the reads that match fail with err.
func (h *hookedTier) failReads(err error, match func(q tiers.Query) bool) {
	h.setHook(func(q tiers.Query, next func() (tiers.View, error)) (tiers.View, error) {
		if match(q) {
			return tiers.View{}, &tiers.OpError{Op: "read", Path: q.Path, Err: err}
		}
		return next()
	})
}

func isHistory(q tiers.Query) bool { return q.Want == tiers.WantHistory }

// afterRead calls f once, between the next read that matches and the return of its result.
func (h *hookedTier) afterRead(match func(q tiers.Query) bool, f func()) {
	h.setHook(func(q tiers.Query, next func() (tiers.View, error)) (tiers.View, error) {
		v, err := next()
		if match(q) {
			h.setHook(nil)
			f()
		}
		return v, err
	})
}

// operator applies releases and rolls them back.
type operator struct {
	t    *testing.T
	node config.Node
}

// apply applies a release, given pairs of a path and a value. An empty value deletes the znode.
func (o operator) apply(name string, pairs ...string) {
	r := release.Release{Name: name}
	for i := 0; i < len(pairs); i += 2 {
		r.Changes = append(r.Changes,
			release.Change{Path: pairs[i], Value: []byte(pairs[i+1]), Delete: pairs[i+1] == ""})
	}
	must(must(release.Prepare(o.t.Context(), o.node, r)).Apply(o.t.Context()))
}

func (o operator) rollBack(name string) {
	must(must(release.Undo(o.t.Context(), o.node, name)).Apply(o.t.Context()))
}

func (o operator) put(path, value string) {
	must(config.Put(o.t.Context(), o.node, path, []byte(value), ""))
}

func (o operator) remove(path string) {
	must(tiers.Do(o.t.Context(), o.node.Tier(),
		tiers.Txn{Ops: []tiers.Op{{Kind: tiers.OpDelete, Path: path, Version: tiers.AnyVersion}}}))
}

// withHistory runs f on fake time, on a tier that keeps a version history.
func withHistory(t *testing.T, f func(t *testing.T, op operator, app *hookedTier)) {
	t.Helper()
	t.Parallel()
	faketime.Test(t, func(t *testing.T) {
		tier := memtier.New(memtier.Options{Histories: 10})
		t.Cleanup(tier.Close)
		f(t, operator{t, reader{tier}}, &hookedTier{Tier: tier})
	})
}

// bindInt binds a number with the default -1 until the test ends.
func bindInt(t *testing.T, n config.Node, path string) *config.Value[int] {
	v := must(config.Bind(t.Context(), n, path, config.JSON, config.WithDefault(-1)))
	t.Cleanup(v.Close)
	return v
}

// wantInt checks the value and the error after the time for a retry.
func wantInt(t *testing.T, v *config.Value[int], want int, wantErr error) {
	t.Helper()
	<-time.After(2 * time.Second)
	if got := v.Load(); got != want {
		t.Errorf("Load = %d, want %d", got, want)
	}
	if err := v.Err(); !errors.Is(err, wantErr) {
		t.Errorf("Err = %v, want %v", err, wantErr)
	}
}

// snapshotOf returns the given values of a snapshot, or "error" if there is none within timeout.
func snapshotOf(t *testing.T, g *config.Group, timeout time.Duration, values ...*config.Value[int]) string {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), timeout)
	defer cancel()
	s, err := g.Snapshot(ctx)
	if err != nil {
		t.Log(err)
		return "error"
	}
	var all []string
	for _, v := range values {
		all = append(all, fmt.Sprint(v.In(s)))
	}
	return strings.Join(all, " ")
}

func wantSnapshot(t *testing.T, g *config.Group, want string, values ...*config.Value[int]) {
	t.Helper()
	if got := snapshotOf(t, g, 10*time.Second, values...); got != want {
		t.Errorf("Snapshot = %s, want %s", got, want)
	}
}

func TestRollbackOfNewValueMatchesNewBind(t *testing.T) {
	type settings struct {
		On    bool `json:"on"`
		Limit int  `json:"limit" env:"LIMIT"`
	}
	t.Setenv("ROLLBACK_LIMIT", "7")
	defaults := settings{Limit: 5}
	for name, c := range map[string]struct {
		document string
		opts     []config.Option[settings]
		want     settings
	}{
		"no default":       {`{"on":true}`, nil, settings{}},
		"default":          {`{"on":true}`, []config.Option[settings]{config.WithDefault(defaults)}, defaults},
		"field defaults":   {`{"on":true}`, []config.Option[settings]{config.WithFieldDefaults(defaults)}, defaults},
		"override":         {`{"on":true}`, []config.Option[settings]{config.WithEnv[settings]("ROLLBACK_")}, settings{Limit: 7}},
		"invalid document": {`{`, nil, settings{}},
	} {
		t.Run(name, func(t *testing.T) {
			withHistory(t, func(t *testing.T, op operator, app *hookedTier) {
				v := must(config.Bind(t.Context(), reader{app}, path, config.JSON, c.opts...))
				defer v.Close()
				var notified atomic.Pointer[settings]
				op.apply("r", path, c.document)
				synctest.Wait()
				v.OnChange(func(s settings) { notified.Store(&s) })
				op.rollBack("r")
				<-time.After(time.Minute)
				if got, err := v.Load(), v.Err(); got != c.want || err != nil {
					t.Errorf("Load, Err = %+v, %v, want %+v, nil", got, err, c.want)
				}
				if got := notified.Load(); got == nil || *got != c.want {
					t.Errorf("OnChange received %+v, want %+v", got, c.want)
				}
				if n := app.historyReads.Load(); n != 1 {
					t.Errorf("%d history reads, want 1", n)
				}
			})
		})
	}
}

func TestOtherDeletionsKeepValueAndReadHistoryOnce(t *testing.T) {
	for name, remove := range map[string]func(operator){
		"command": func(op operator) { op.remove(path) },
		"release": func(op operator) { op.apply("r-undone", path, "") },
	} {
		t.Run(name, func(t *testing.T) {
			withHistory(t, func(t *testing.T, op operator, app *hookedTier) {
				op.apply("earlier", path, "1")
				op.rollBack("earlier")
				op.apply("r", path, "2")
				all := config.NewGroup(reader{app})
				v := bindInt(t, all, path)
				remove(op)
				<-time.After(2 * time.Minute)
				wantInt(t, v, 2, tiers.ErrNoNode)
				wantSnapshot(t, all, "2", v)
				if n := app.historyReads.Load(); n != 1 {
					t.Errorf("%d history reads, want 1", n)
				}
				op.apply("later", path, "3")
				wantInt(t, v, 3, nil)
				op.rollBack("later")
				wantInt(t, v, -1, nil)
			})
		})
	}
}

func TestRollbackOfRollbackRestoresValue(t *testing.T) {
	withHistory(t, func(t *testing.T, op operator, app *hookedTier) {
		op.apply("r", path, "1")
		v := bindInt(t, reader{app}, path)
		name := "r"
		for _, want := range []int{-1, 1, -1, 1} {
			op.rollBack(name)
			wantInt(t, v, want, nil)
			name += "-undone"
		}
		plan := must(release.Undo(t.Context(), op.node, "r"))
		plan.Message = "too many errors"
		must(plan.Apply(t.Context()))
		wantInt(t, v, -1, nil)
	})
}

func TestInaccessibleHistoryKeepsValue(t *testing.T) {
	for _, err := range []error{tiers.ErrNoHistory, tiers.ErrNoAuth, tiers.ErrNoNode, tiers.ErrContract} {
		t.Run(err.Error(), func(t *testing.T) {
			withHistory(t, func(t *testing.T, op operator, app *hookedTier) {
				op.apply("r", path, "1")
				all := config.NewGroup(reader{app})
				v := bindInt(t, all, path)
				app.failReads(err, isHistory)
				op.rollBack("r")
				wantInt(t, v, 1, tiers.ErrNoNode)
				wantSnapshot(t, all, "1", v)
				if n := app.historyReads.Load(); n != 1 {
					t.Errorf("%d history reads, want 1", n)
				}
			})
		})
	}
}

func TestDeletionIsPendingUntilHistoryIsRead(t *testing.T) {
	withHistory(t, func(t *testing.T, op operator, app *hookedTier) {
		op.put("/config/b", "1")
		op.apply("r", "/config/a", "2", "/config/b", "2")
		all := config.NewGroup(reader{app})
		a, b := bindInt(t, all, "/config/a"), bindInt(t, all, "/config/b")
		wantSnapshot(t, all, "2 2", a, b)
		app.failReads(tiers.ErrUnavailable, isHistory)
		op.rollBack("r")
		wantInt(t, a, 2, tiers.ErrNoNode)
		wantSnapshot(t, all, "error", a, b)
		app.setHook(nil)
		wantSnapshot(t, all, "-1 1", a, b)
	})
}

func TestValueIsRecreatedWhileHistoryIsRead(t *testing.T) {
	isData := func(q tiers.Query) bool { return q.Path == path && q.Want == tiers.WantData }
	for name, c := range map[string]struct {
		after func(tiers.Query) bool
		own   bool
	}{
		"by another client, before the history":       {isData, false},
		"by the binding, before the history":          {isData, true},
		"by the binding, before the history's result": {isHistory, true},
	} {
		t.Run(name, func(t *testing.T) {
			withHistory(t, func(t *testing.T, op operator, app *hookedTier) {
				op.apply("r", path, "1")
				v := bindInt(t, reader{app}, path)
				v.OnChange(func(n int) {
					if n != 2 {
						t.Errorf("OnChange received %d, want only 2", n)
					}
				})
				app.afterRead(c.after, func() {
					if !c.own {
						op.put(path, "2")
					} else if err := v.Set(t.Context(), 2); err != nil {
						t.Error(err)
					}
					// Let the callback run if the binding has published a wrong value.
					app.afterRead(isData, func() { <-time.After(time.Millisecond) })
				})
				op.rollBack("r")
				wantInt(t, v, 2, nil)
			})
		})
	}
}

func TestMissedRollbackResetsValueDespiteLaterDeletion(t *testing.T) {
	withHistory(t, func(t *testing.T, op operator, app *hookedTier) {
		op.apply("r", path, "1")
		v := bindInt(t, reader{app}, path)
		app.failReads(tiers.ErrUnavailable, func(tiers.Query) bool { return true })
		op.rollBack("r")
		op.put(path, "2")
		op.remove(path)
		app.setHook(nil)
		wantInt(t, v, -1, nil)
	})
}

func TestMissedRollbackOfUpdateDoesNotResetDeletedValue(t *testing.T) {
	withHistory(t, func(t *testing.T, op operator, app *hookedTier) {
		op.put(path, "1")
		v := bindInt(t, reader{app}, path)
		app.failReads(tiers.ErrUnavailable, func(tiers.Query) bool { return true })
		op.apply("r", path, "2")
		op.rollBack("r")
		op.remove(path)
		app.setHook(nil)
		wantInt(t, v, 1, tiers.ErrNoNode)
	})
}

func TestOlderCacheDoesNotRestoreRolledBackValue(t *testing.T) {
	withHistory(t, func(t *testing.T, op operator, app *hookedTier) {
		op.apply("r", path, "1")
		cached := must(app.Read(t.Context(), tiers.Query{Path: path, Want: tiers.WantData}))
		v := bindInt(t, reader{app}, path)
		op.rollBack("r")
		wantInt(t, v, -1, nil)
		app.setHook(func(tiers.Query, func() (tiers.View, error)) (tiers.View, error) { return cached, nil })
		wantInt(t, v, -1, nil)
	})
}

// The binding of a has missed a release, which is rolled back while Snapshot verifies the values.
func TestSnapshotDetectsValueThatIsMissingAgain(t *testing.T) {
	withHistory(t, func(t *testing.T, op operator, app *hookedTier) {
		op.put("/b", "1")
		for i := range 10 { // the order of a group's values is random
			name := fmt.Sprint("r", i)
			all := config.NewGroup(reader{laggingTier{app}}) // receives no events for /b
			op.remove("/b")
			op.put("/a", "1")
			a, b := bindInt(t, all, "/a"), bindInt(t, all, "/b")
			op.apply(name, "/a", "2", "/b", "2")
			synctest.Wait()
			app.afterRead(func(q tiers.Query) bool { return q.Fresh }, func() { op.rollBack(name) })
			if got := snapshotOf(t, all, time.Minute, a, b); got != "1 -1" {
				t.Fatalf("Snapshot = %s, want 1 -1", got)
			}
			a.Close()
			b.Close()
			op.put("/b", "1")
		}
	})
}

func TestRollbackReachesMembersAgentsAndOfflineApplications(t *testing.T) {
	routes := append(coord.DefaultRoutes(),
		coord.Route{Prefix: "/strong", Tier: coord.TierStrong, History: 10},
		coord.Route{Prefix: "/plain", Tier: coord.TierReadonly})
	onCluster(t, routes, func(t *testing.T, c *cluster) {
		op, offline := operator{t, c.Node(0)}, c.AddAgent()
		document := bytes.Repeat([]byte("large "), 1<<19)
		<-time.After(5 * time.Second) // the routes begin to keep history
		op.put("/config/b", "1")
		op.apply("r", "/config/a", "2", "/config/b", "2", "/strong/c", "2", "/config/large", string(document))
		op.apply("plain", "/plain/d", "2")
		var checks []func()
		for _, n := range []config.Node{c.Node(1), c.agent, c.Agent(offline)} {
			all := config.NewGroup(n)
			a, b, strong := bindInt(t, all, "/config/a"), bindInt(t, all, "/config/b"), bindInt(t, all, "/strong/c")
			d := bindInt(t, n, "/plain/d")
			large := must(config.Bind[[]byte](t.Context(), n, "/config/large", plain{}))
			defer large.Close()
			wantSnapshot(t, all, "2 2 2", a, b, strong)
			checks = append(checks, func() {
				polltest.Until(t, "the large value is removed", 100*time.Millisecond, time.Minute,
					func() bool { return large.Load() == nil })
				wantInt(t, d, 2, tiers.ErrNoNode)
				wantSnapshot(t, all, "-1 1 -1", a, b, strong)
			})
		}
		c.Isolate(offline)
		op.rollBack("r")
		op.rollBack("plain")
		<-time.After(10 * time.Second)
		c.Heal()
		for _, check := range checks {
			check()
		}
	})
}

// quorumReadCounter counts the reads of history, and those among them that need a quorum.
type quorumReadCounter struct {
	tiers.Tier
	all, fresh atomic.Int64
}

func (c *quorumReadCounter) Read(ctx context.Context, q tiers.Query) (tiers.View, error) {
	if isHistory(q) {
		c.all.Add(1)
		if q.Fresh || !q.Prefix {
			c.fresh.Add(1)
		}
	}
	return c.Tier.Read(ctx, q)
}

func TestThousandBindingsReadHistoryOnceWithoutQuorumReads(t *testing.T) {
	onCluster(t, nil, func(t *testing.T, c *cluster) {
		op, tier := operator{t, c.Node(0)}, &quorumReadCounter{Tier: c.agent.Tier()}
		<-time.After(5 * time.Second) // the route begins to keep history
		op.apply("r", path, "1")
		values := make([]*config.Value[int], 1000)
		all := config.NewGroup(reader{tier}) // shares the polling, which keeps the test quick
		for i := range values {
			values[i] = bindInt(t, all, path)
		}
		op.rollBack("r")
		<-time.After(time.Second)
		for i, v := range values {
			if got := v.Load(); got != -1 {
				t.Fatalf("binding %d has %d a second after the rollback, want -1", i, got)
			}
		}
		if all, fresh := tier.all.Load(), tier.fresh.Load(); all != int64(len(values)) || fresh != 0 {
			t.Errorf("%d history reads, of which %d need a quorum, want %d and 0", all, fresh, len(values))
		}
	})
}
