package coord_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/strata-coord/strata/coord"
	"github.com/strata-coord/strata/coord/config"
	"github.com/strata-coord/strata/coord/config/release"
	"github.com/strata-coord/strata/coord/config/rollout"
	"github.com/strata-coord/strata/coord/coordtest"
	"github.com/strata-coord/strata/coord/data"
	"github.com/strata-coord/strata/coord/discovery"
	"github.com/strata-coord/strata/internal/recipe/confighttp"
	"github.com/strata-coord/strata/internal/sideband"
	"github.com/strata-coord/strata/internal/sys/align"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/internal/testkit/polltest"
	"github.com/strata-coord/strata/internal/testkit/seeded"
	"github.com/strata-coord/strata/tiers"
)

// outageDeadline is the deadline that the manual advises for a first call.
const outageDeadline = 10 * time.Second

// savedCluster is a cluster whose member 0 restarts, and whose member 1 accepts the writes.
type savedCluster struct {
	*coordtest.Cluster
	t *testing.T
}

func runSavedCluster(t *testing.T, f func(t *testing.T, c savedCluster)) {
	t.Parallel()
	faketime.Test(t, func(t *testing.T) {
		c := savedCluster{t: t,
			Cluster: seeded.NewCluster(t, 3, coordtest.Configure(func(_ int, cfg *coord.Config) {
				cfg.InitialRoutes = append(coord.DefaultRoutes(),
					coord.Route{Prefix: "/bounded", Tier: coord.TierReadonly, MaxStaleness: time.Minute})
			}))}
		c.put("/config/limit", "1")
		f(t, c)
	})
}

func (c savedCluster) put(path, value string) {
	c.t.Helper()
	if _, err := c.Node(1).Put(c.t.Context(), path, []byte(value)); err != nil {
		c.t.Fatal(err)
	}
}

// crash partitions and crashes member 0, once it has recorded the earlier writes.
func (c savedCluster) crash() {
	<-time.After(2 * time.Second)
	c.Isolate(0)
	c.Crash(0)
}

func (c savedCluster) restartIsolated() *coord.Node {
	c.crash()
	c.Restart(0)
	return c.Node(0)
}

func (c savedCluster) deadline() context.Context {
	ctx, cancel := context.WithTimeout(c.t.Context(), outageDeadline)
	c.t.Cleanup(cancel)
	return ctx
}

func (c savedCluster) bind(node config.Node, opts ...config.Option[int]) *config.Value[int] {
	c.t.Helper()
	v, err := config.Bind(c.deadline(), node, "/config/limit", config.JSON, opts...)
	if err != nil {
		c.t.Fatal(err)
	}
	c.t.Cleanup(v.Close)
	return v
}

func TestRestartedMemberServesSavedConfiguration(t *testing.T) {
	runSavedCluster(t, func(t *testing.T, c savedCluster) {
		large := strings.Repeat("large ", 1<<19)
		c.put("/config/large", large)
		c.crash()
		c.put("/config/limit", "2")
		changed := time.Now()
		c.Restart(0)
		node := c.Node(0)

		group := config.NewGroup(node)
		v := c.bind(group)
		if got, s := v.Load(), v.Status(); got != 1 || !errors.Is(s.Err, tiers.ErrStale) || s.AsOf.After(changed) {
			t.Errorf("Load() = %d with %+v, want 1, stale since before %v", got, s, changed)
		}
		if _, err := group.Snapshot(c.deadline()); err != nil {
			t.Errorf("Snapshot() = %v, want the saved state", err)
		}
		if got, _, err := node.Get(c.deadline(), "/config/large"); err != nil || string(got) != large {
			t.Errorf("Get(large value) = %d bytes, %v, want %d bytes", len(got), err, len(large))
		}
		if _, err := node.Backup(c.deadline(), io.Discard, true); err != nil {
			t.Errorf("stale Backup() = %v, want success", err)
		}
		if err := node.ReadyErr(); err == nil || !strings.Contains(err.Error(), "waiting for a leader") {
			t.Errorf("ReadyErr() = %v, want the missing leader", err)
		}

		c.Heal()
		polltest.Until(t, "the new value arrives", time.Second, time.Minute, func() bool { return v.Load() == 2 && v.Err() == nil })
	})
}

func TestStaleBackupFailsIfSavedStateLacksLogEntries(t *testing.T) {
	runSavedCluster(t, func(t *testing.T, c savedCluster) {
		// A member records its applied index every half second, so the crash comes first.
		<-time.After(time.Second + align.Until(time.Second) + time.Millisecond)
		if _, err := c.Node(0).Put(t.Context(), "/config/limit", []byte("2")); err != nil {
			t.Fatal(err)
		}
		c.Isolate(0)
		c.Crash(0)
		c.Restart(0)
		<-time.After(outageDeadline)
		if info, err := c.Node(0).Backup(t.Context(), io.Discard, true); !errors.Is(err, tiers.ErrUnavailable) {
			t.Errorf("stale Backup() = %+v, %v, want ErrUnavailable", info, err)
		}
	})
}

func TestWatchContinuesFromSavedState(t *testing.T) {
	for name, opts := range map[string][]data.Option{"one znode": nil, "recursive": {data.Recursive()}} {
		t.Run(name, func(t *testing.T) {
			runSavedCluster(t, func(t *testing.T, c savedCluster) {
				ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
				defer cancel()
				var values []string
				for ev, err := range c.restartIsolated().Watch(ctx, "/config/limit", opts...) {
					if err != nil {
						t.Fatalf("Watch() = %v after the values %q", err, values)
					}
					switch value := string(ev.Value); value {
					case "1":
						values = append(values, value)
						c.put("/config/limit", "2")
						c.Heal()
					case "2":
						if len(values) != 1 {
							t.Errorf("values before the new one = %q, want the saved one", values)
						}
						return
					}
				}
				t.Errorf("the watch ended after the values %q", values)
			})
		})
	}
}

func TestSavedStateKeepsRulesOfOtherRoutes(t *testing.T) {
	runSavedCluster(t, func(t *testing.T, c savedCluster) {
		c.put("/bounded/a", "1")
		c.put("/strong/a", "1")
		node := c.restartIsolated()
		if _, _, err := node.Get(c.deadline(), "/bounded/a"); err != nil {
			t.Errorf("Get() within max-staleness = %v, want success", err)
		}
		if got, _, err := node.Get(c.deadline(), "/strong/a"); err == nil {
			t.Errorf("Get() on a strong route = %q, want an error", got)
		}
		feed, err := tiers.FeedOf(node.Tier(), tiers.FeedQuery{Path: "/strong"})
		if err != nil {
			t.Fatal(err)
		}
		defer feed.Close()
		if b, err := feed.Next(c.deadline()); err == nil {
			t.Errorf("the feed of a strong route returned %+v, want it to wait", b)
		}

		<-time.After(time.Minute)
		_, _, err = node.Get(sideband.ForClient(c.deadline()), "/bounded/a")
		if stale, ok := errors.AsType[*tiers.StaleError](err); !ok || !stale.Known {
			t.Errorf("Get() beyond max-staleness = %v, want a StaleError with the age", err)
		}
	})
}

func TestRestartBesideQuorumShowsNoSavedValue(t *testing.T) {
	runSavedCluster(t, func(t *testing.T, c savedCluster) {
		c.crash()
		c.put("/config/limit", "2")
		c.Restart(0)
		time.AfterFunc(3*time.Second, c.Heal)
		if got := c.bind(c.Node(0)).Load(); got != 2 {
			t.Errorf("Load() = %d, want the current value 2", got)
		}
	})
}

func TestBindAppliesMaxAgeToSavedValue(t *testing.T) {
	runSavedCluster(t, func(t *testing.T, c savedCluster) {
		c.crash()
		<-time.After(time.Minute)
		c.Restart(0)
		v := c.bind(c.Node(0), config.WithMaxAge(time.Minute, func(int) int { return -1 }))
		if got := v.Load(); got != -1 {
			t.Errorf("first Load() = %d, want the fallback -1", got)
		}
	})
}

func TestAgentReceivesNoSavedState(t *testing.T) {
	runSavedCluster(t, func(t *testing.T, c savedCluster) {
		i := c.AddAgent()
		v := c.bind(c.Agent(i))
		c.crash()
		c.put("/config/limit", "2")
		polltest.Until(t, "the agent has the new value", time.Second, time.Minute, func() bool { return v.Load() == 2 })
		c.Crash(1)
		c.Crash(2)
		c.Heal()
		c.Restart(0)

		for range 15 {
			<-time.After(time.Second)
			if got, _, err := c.Agent(i).Get(c.deadline(), "/config/limit"); err != nil || string(got) != "2" {
				t.Fatalf("Get() at the agent = %q, %v, want its cached value 2", got, err)
			}
		}
		late := c.Agent(c.AddAgent())
		if got, _, err := late.Get(c.deadline(), "/config/limit"); err == nil {
			t.Errorf("Get() at a new agent = %q, want an error", got)
		}
		if _, err := late.Tier().Read(c.deadline(), tiers.Query{Path: "/", Prefix: true, AtLeast: 1}); err == nil {
			t.Error("Read() from zxid 1 at a new agent succeeded, want an error")
		}

		// The agent would pass the zxid on to its ZooKeeper clients, who then require that state.
		if _, err := late.Put(c.deadline(), "/services/a", nil); err != nil {
			t.Fatal(err)
		}
		if _, err := late.Children(c.deadline(), "/services"); err != nil {
			t.Fatal(err)
		}
		if got := late.Zxid(); got != 0 {
			t.Errorf("Zxid() at the new agent = %v, want 0", got)
		}
	})
}

func TestLongPollReceivesSavedStateOnlyIfNotAhead(t *testing.T) {
	for route, serve := range map[string]func(*confighttp.Handler, http.ResponseWriter, *http.Request){
		"value?path=/config/limit": (*confighttp.Handler).ServeValue,
		"values?path=/config":      (*confighttp.Handler).ServeValues,
	} {
		t.Run(route[:strings.Index(route, "?")], func(t *testing.T) {
			runSavedCluster(t, func(t *testing.T, c savedCluster) {
				get := func(member int, query string) (status int, index string, body []byte) {
					w := httptest.NewRecorder()
					handler := confighttp.New(confighttp.Config{Node: c.Node(member)})
					serve(handler, w, httptest.NewRequestWithContext(
						sideband.ForClient(t.Context()), http.MethodGet, "/v1/config/"+route+query, nil))
					if m := regexp.MustCompile(`"index": ?(\d+)`).FindSubmatch(w.Body.Bytes()); m != nil {
						index = string(m[1])
					}
					return w.Code, index, w.Body.Bytes()
				}
				_, saved, _ := get(1, "")
				c.crash()
				c.put("/config/limit", "2")
				_, newer, _ := get(1, "")
				c.Restart(0)
				<-time.After(outageDeadline)

				for _, query := range []string{"", "&wait=1s&index=0", "&wait=1s&index=" + saved} {
					status, index, body := get(0, query)
					if status != http.StatusOK || index != saved || !bytes.Contains(body, []byte("staleness_ms")) {
						t.Errorf("GET with %q = %d %s, want the saved state and its staleness", query, status, body)
					}
				}
				if status, _, body := get(0, "&wait=1s&index="+newer); status != http.StatusServiceUnavailable {
					t.Errorf("long poll with a newer index = %d %s, want 503", status, body)
				}
			})
		})
	}
}

func TestBindTakesNoStagedValueFromSavedState(t *testing.T) {
	runSavedCluster(t, func(t *testing.T, c savedCluster) {
		canary := config.Host{Name: "canary"}
		before := c.bind(config.On(c.Node(0), canary))
		staged := release.Release{Name: "risky", Changes: []release.Change{{Path: "/config/limit", Value: []byte("2")}}}
		how := rollout.How{Stages: []rollout.Stage{{Percent: 100}}, For: time.Hour}
		if _, err := rollout.Begin(t.Context(), c.Node(1), staged, how); err != nil {
			t.Fatal(err)
		}
		polltest.Until(t, "the canary has the staged value", time.Second, time.Minute, func() bool { return before.Load() == 2 })

		v := c.bind(config.On(c.restartIsolated(), canary))
		for range 30 {
			if got := v.Load(); got != 1 {
				t.Fatalf("Load() = %d, want the znode's value 1", got)
			}
			<-time.After(time.Second)
		}
	})
}

// register adds an instance to /services/db at member 1.
func (c savedCluster) register(id int) {
	c.t.Helper()
	r, err := discovery.Register(c.t.Context(), c.Node(1), "/services/db",
		discovery.Instance{ID: fmt.Sprint(id), Addr: fmt.Sprintf("192.0.2.%d:5432", id)})
	if err != nil {
		c.t.Fatal(err)
	}
	c.t.Cleanup(func() { r.Close() })
}

func (c savedCluster) follow() *discovery.Watcher {
	c.t.Helper()
	w, err := discovery.Follow(c.deadline(), c.Node(0), "/services/db")
	if err != nil {
		c.t.Fatal(err)
	}
	c.t.Cleanup(w.Close)
	return w
}

func TestFirstPickAfterRestartFollowsPolicy(t *testing.T) {
	for name, x := range map[string]struct{ failClosed, quorum, wantInstance bool }{
		"fail-closed without a quorum": {failClosed: true},
		"fail-closed beside a quorum":  {failClosed: true, quorum: true, wantInstance: true},
		"fail-open without a quorum":   {wantInstance: true},
	} {
		t.Run(name, func(t *testing.T) {
			runSavedCluster(t, func(t *testing.T, c savedCluster) {
				c.register(1)
				if err := discovery.SetFailClosed(t.Context(), c.Node(1), "/services/db", x.failClosed); err != nil {
					t.Fatal(err)
				}
				c.crash()
				if x.quorum {
					c.Heal()
				}
				c.Restart(0)
				restarted := time.Now()

				w := c.follow()
				if took := time.Since(restarted); took > 4*time.Second {
					t.Errorf("Follow() took %v, want it to return before the saved state is served", took)
				}
				for range 20 {
					if i, err := w.Pick(); (err == nil) != x.wantInstance {
						t.Fatalf("Pick() after %v = %v, %v, want an instance: %t", time.Since(restarted), i, err, x.wantInstance)
					}
					<-time.After(time.Second)
				}
				c.Heal()
				polltest.UntilNoError(t, "Pick with a quorum", time.Second, time.Minute, func() error {
					_, err := w.Pick()
					return err
				})
			})
		})
	}
}
