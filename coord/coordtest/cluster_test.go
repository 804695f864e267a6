package coordtest_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/strata-coord/strata/coord"
	"github.com/strata-coord/strata/coord/coordtest"
	"github.com/strata-coord/strata/coord/data"
	"github.com/strata-coord/strata/coord/lock"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/internal/testkit/longtest"
	"github.com/strata-coord/strata/internal/testkit/seeded"
	"github.com/strata-coord/strata/tiers"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func inBubble(t *testing.T, f func(*testing.T)) {
	t.Parallel()
	faketime.Test(t, f)
}

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func TestPackageExampleCancelsLockOfIsolatedNode(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		c := seeded.NewCluster(t, 3)
		held, _ := lock.New(c.Node(0), "/locks/job").Acquire(t.Context())
		c.Isolate(0)
		<-held.Context().Done()
		c.Heal()
	})
}

func TestPartitionIsolatesMinorityUntilHeal(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		c := seeded.NewCluster(t, 5)
		old := c.Leader()
		minority := []int{old, (old + 1) % 5}
		c.Partition(minority)
		if leader := c.Leader(); slices.Contains(minority, leader) {
			t.Errorf("leader %d is in the minority", leader)
		}
		a := c.AddAgent()
		must(data.Put(t.Context(), c.Agent(a), "/x", []byte("1")))
		l := must(c.Network(a).Listen(c.Host(a) + ":80"))
		defer l.Close()
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
		defer cancel()
		if _, err := c.Network(old).Dial(ctx, l.Addr().String()); err == nil {
			t.Error("a connection crossed the partition")
		}
		if _, _, err := c.Node(old).Get(t.Context(), "/x"); !errors.Is(err, tiers.ErrUnavailable) {
			t.Errorf("read in the minority: %v, want ErrUnavailable", err)
		}
		c.Heal()
		c.WaitReady()
		must(c.Network(old).Dial(t.Context(), l.Addr().String())).Close()
		if _, _, err := c.Node(old).Get(t.Context(), "/x"); err != nil {
			t.Errorf("read after Heal: %v", err)
		}
	})
}

func TestCrashKeepsDataAndRestartsApplications(t *testing.T) {
	for _, role := range []coord.Role{coord.Voter, coord.Auto} {
		t.Run(string(role), func(t *testing.T) {
			inBubble(t, func(t *testing.T) {
				c := seeded.NewCluster(t, 3,
					coordtest.Configure(func(_ int, cfg *coord.Config) { cfg.Role = role }))
				must(c.Node(0).Put(t.Context(), "/x", []byte("1")))
				var starts, stops atomic.Int32
				c.Go(1, func(ctx context.Context) {
					starts.Add(1)
					<-ctx.Done()
					c.Node(1)
					stops.Add(1)
				})
				for i := range 3 {
					c.Crash(i)
				}
				for i := range 3 {
					c.Restart(i)
				}
				c.WaitReady()
				if v, _, err := c.Node(2).Get(t.Context(), "/x"); err != nil || string(v) != "1" {
					t.Errorf("Get after a restart of all members = %q, %v, want 1", v, err)
				}
				if starts.Load() != 2 || stops.Load() != 1 {
					t.Errorf("%d starts and %d stops, want 2 and 1", starts.Load(), stops.Load())
				}
			})
		})
	}
}

func TestInjectedFaultsAffectMembersAndAgents(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		ctx, c := t.Context(), seeded.NewCluster(t, 3)
		a := c.AddAgent()
		for i, n := range map[int]interface {
			lock.Node
			data.Tree
		}{1: c.Node(1), a: c.Agent(a)} {
			takeOver := func() time.Duration {
				begin := time.Now()
				held := must(lock.New(c.Node(0), "/locks/x").Acquire(ctx))
				if err := held.Release(ctx); err != nil {
					t.Fatal(err)
				}
				return time.Since(begin)
			}
			held := must(lock.New(n, "/locks/x").Acquire(ctx))
			c.ExpireSessions(i)
			<-held.Context().Done()
			if err := context.Cause(held.Context()); !errors.Is(err, tiers.ErrSessionExpired) {
				t.Errorf("node %d: cause after ExpireSessions: %v, want ErrSessionExpired", i, err)
			}
			if d := takeOver(); d > time.Second {
				t.Errorf("node %d: the lock outlived ExpireSessions by %v, want at most 1s", i, d)
			}

			path := fmt.Sprint("/lost", i)
			c.LoseResponse(i, path)
			must(data.Put(ctx, n, "/other", nil))
			if _, err := data.Put(ctx, n, path, []byte("1")); !errors.Is(err,
				tiers.ErrUnknownOutcome) {
				t.Errorf("node %d: Put after LoseResponse: %v, want ErrUnknownOutcome", i, err)
			}
			if v, _, err := data.Get(ctx, n, path); err != nil || string(v) != "1" {
				t.Errorf("node %d: the write was not applied: %q, %v", i, v, err)
			}
			must(data.Put(ctx, n, path, nil))

			must(lock.New(n, "/locks/x").Acquire(ctx))
			c.Crash(i)
			if d := takeOver(); d < 5*time.Second {
				t.Errorf("node %d: the lock was released %v after a crash, want at least 5s", i, d)
			}
			c.Restart(i)
			c.WaitReady()
		}
		c.SetLatency(50*time.Millisecond, 50*time.Millisecond)
		begin := time.Now()
		must(c.Node(0).Put(ctx, "/other", nil))
		if d := time.Since(begin); d < 100*time.Millisecond {
			t.Errorf("a write with 50ms latency took %v, want at least 100ms", d)
		}
	})
}

func TestConfigureAppliesToEachMember(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		c := seeded.NewCluster(t, 2, coordtest.Configure(func(i int, cfg *coord.Config) {
			cfg.Routes = []coord.Route{{Prefix: "/fast", Tier: coord.TierEventual}}
			if i == 1 {
				cfg.Role = coord.Replica
			}
		}))
		if tier := c.Node(1).Tier().Contract("/fast").Tier; tier != coord.TierEventual {
			t.Errorf("/fast is on tier %s, want eventual", tier)
		}
		must(c.Node(c.Leader()).Backup(t.Context(), io.Discard, false))
	})
}

// recorder captures a cluster's log and its fatal error.
type recorder struct {
	*testing.T
	log   []string
	fatal string
}

func (r *recorder) Logf(format string, args ...any) {
	r.log = append(r.log, fmt.Sprintf(format, args...))
}

func (r *recorder) Fatalf(format string, args ...any) {
	r.fatal = fmt.Sprintf(format, args...)
	runtime.Goexit()
}

func TestMisuseFailsTestWithExplanation(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		r := &recorder{T: t}
		c := seeded.NewCluster(r, 2)
		a := c.AddAgent()
		c.Crash(1)
		moved := coordtest.Configure(func(_ int, cfg *coord.Config) { cfg.Bind = ":1" })
		invalid := coordtest.Configure(func(_ int, cfg *coord.Config) { cfg.Tick = -1 })
		for want, misuse := range map[string]func(){
			"0 members":                       func() { seeded.NewCluster(r, 0) },
			"must not change Bind":            func() { seeded.NewCluster(r, 1, moved) },
			"start node 0: coord: Config":     func() { seeded.NewCluster(r, 1, invalid) },
			"Node: there is no node 3":        func() { c.Node(3) },
			"Isolate: there is no node -1":    func() { c.Isolate(-1) },
			"Node: node 1 is crashed":         func() { c.Node(1) },
			"Crash: node 1 is crashed":        func() { c.Crash(1) },
			"Sessions: node 1 is crashed":     func() { c.ExpireSessions(1) },
			"RandomFaults: node 1 is crashed": func() { c.RandomFaults(time.Second) },
			"Restart: node 0 is running":      func() { c.Restart(0) },
			"node 2 is an agent":              func() { c.Node(a) },
			"node 0 is a member":              func() { c.Agent(0) },
			"node 0 is listed twice":          func() { c.Partition([]int{0}, []int{0}) },
			"invalid path":                    func() { c.LoseResponse(0, "x") },
			"want 0 <= low <= high":           func() { c.SetLatency(2, 1) },
			"unknown fault":                   func() { c.RandomFaults(time.Second, "x") },
			"Pause: node 1 is crashed":        func() { c.Pause(1) },
			"Resume: node 0 is not paused":    func() { c.Resume(0) },
			"Wipe: node 2 is an agent":        func() { c.Wipe(a) },
			"Cut: both ends are node 0":       func() { c.Cut(0, 0) },
			"no leader has a quorum":          func() { c.Leader() },
		} {
			r.fatal = ""
			var work sync.WaitGroup
			work.Go(misuse)
			work.Wait()
			if !strings.Contains(r.fatal, want) {
				t.Errorf("fatal error = %q, want it to contain %q", r.fatal, want)
			}
		}
	})
}

// The same seed produces the same faults, and the log shows the command that replays them.
func TestRandomFaultsAreReplayed(t *testing.T) {
	longtest.Search(t)
	schedule := func(seed uint64) string {
		var r recorder
		faketime.Test(t, func(t *testing.T) {
			r.T = t
			c := coordtest.NewCluster(&r, 3, coordtest.Seed(seed))
			c.AddAgent()
			c.RandomFaults(45 * time.Second)
			for i := range 3 {
				must(c.Node(i).Put(t.Context(), "/x", nil))
			}
		})
		timestamp := regexp.MustCompile(`(?m)^coordtest: \S+ `)
		return timestamp.ReplaceAllString(strings.Join(r.log, "\n"), "")
	}
	t.Setenv("COORDTEST_SEED", "")
	first := schedule(1)
	const replay = "COORDTEST_SEED=1 go test -run '^TestRandomFaultsAreReplayed$'\n"
	_, faults, ok := strings.Cut(first, replay)
	if !ok || strings.Count(faults, "\n") < 2 || strings.Contains(schedule(2), faults) {
		t.Errorf("the schedule is incomplete, or independent of the seed:\n%s", first)
	}
	t.Setenv("COORDTEST_SEED", "1")
	if again := schedule(2); again != first {
		t.Errorf("the replay differs:\n%s\nwant:\n%s", again, first)
	}
}
