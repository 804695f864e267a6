package coord

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/strata-coord/strata/agent"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	nemesis "github.com/strata-coord/strata/internal/testkit/faults"
	"github.com/strata-coord/strata/internal/testkit/history"
	"github.com/strata-coord/strata/internal/testkit/longtest"
	"github.com/strata-coord/strata/internal/testkit/simdisk"
	"github.com/strata-coord/strata/tiers"
)

var (
	fleetSeed = flag.Uint64("fleet.seed", 1,
		"first seed of TestFleetFaults; 0 derives it from the clock")
	fleetSeeds = flag.Uint64("fleet.seeds", 1, "how many seeds TestFleetFaults runs")
	fleetTime  = flag.Duration("fleet.time", 0,
		"real time for which TestFleetFaults keeps running new seeds")
	fleetFaults = flag.Duration("fleet.faults", 20*time.Second,
		"how long the faults of each seed of TestFleetFaults last, in fake time")
)

// TestFleetFaults injects faults into a cluster with agents, and checks what the applications
// observe. With odd seeds, members only restart and no session or lock may be lost. See
// docs/internals/fault-testing.md.
func TestFleetFaults(t *testing.T) {
	longtest.Search(t)
	first, began := *fleetSeed, time.Now()
	if first == 0 {
		first = uint64(began.Unix())
		t.Logf("-fleet.seed %d", first)
	}
	n := uint64(0)
	for ; n < *fleetSeeds || time.Since(began) < *fleetTime; n++ {
		t.Run(fmt.Sprint(first+n), func(t *testing.T) {
			violations, report := agentTrial{
				seed: first + n, steady: (first+n)%2 == 1, length: *fleetFaults,
				timing: nemesis.NewTiming(first + n),
			}.run(t)
			if len(violations) > 0 {
				t.Errorf("%s\n%v", strings.Join(violations, "\n"), report)
			} else {
				t.Log(report)
			}
		})
	}
	t.Logf("%d seeds in %v", n, time.Since(began).Round(time.Second))
}

// agentTrial is one run of an agentWorkload under a fault schedule.
type agentTrial struct {
	seed   uint64
	steady bool
	length time.Duration // duration of the fault schedule
	timing nemesis.Timing
	// faults builds the schedule. If nil, agentWorkload.schedule is used.
	faults func(*agentWorkload) nemesis.Schedule
	// open starts an agent. If nil, agent.Open is used.
	open func(context.Context, agent.Config) (agentAPI, error)
}

// run returns the violations and the log of injected faults.
func (x agentTrial) run(t *testing.T) (violations []string, report nemesis.Report) {
	faketime.Test(t, func(t *testing.T) {
		w := &agentWorkload{seed: x.seed, steady: x.steady, rec: history.New(), open: x.open}
		if w.open == nil {
			w.open = func(ctx context.Context, cfg agent.Config) (agentAPI, error) {
				return agent.Open(ctx, cfg)
			}
		}
		w.leaseChecker.init(w.violation)
		w.c = newStoppedCluster(t, x.seed, 3, w.tune)
		for i, m := range w.c.members {
			m.disk = simdisk.New(x.seed*16+uint64(i), 300*time.Microsecond+x.timing.Fsync(m.host))
		}
		w.c.net.SetDistances(x.timing.Link)
		w.c.startAll()
		defer w.c.close()
		w.c.net.SetDelay(0, 2*time.Millisecond)
		w.n = nemesis.New(w.c, x.seed)
		w.n.Note = w.rec.Note
		schedule := w.schedule(w.n.Rand(), x.length)
		if x.faults != nil {
			schedule = x.faults(w)
		}
		w.live(t.Context(), schedule)
		w.n.Say("%d writes, %d reads, %d grants; clients were attached %d times",
			w.done[writeCount].Load(), w.done[readCount].Load(), w.done[grantCount].Load(),
			w.done[attachCount].Load())
		violations, report = w.violations, w.n.Report()
	})
	return violations, report
}

// live runs the agents and clients under the schedule, and checks the resulting history.
func (w *agentWorkload) live(ctx context.Context, schedule nemesis.Schedule) {
	if err := w.createZnodes(ctx); err != nil {
		w.violation("create the initial znodes: %v", err)
	}
	writing, stop := context.WithCancel(ctx)
	defer stop()
	w.writing = writing
	living, end := context.WithCancel(ctx)
	defer end()
	for i := range 3 {
		w.agents = append(w.agents, newAgentHost(w, i))
	}
	for i := range 4 {
		w.clients = append(w.clients, newAgentClient(w, i))
	}
	var work sync.WaitGroup
	for _, a := range w.agents {
		work.Go(func() { a.run(living) })
	}
	for _, y := range w.clients {
		work.Go(func() { y.run(living) })
	}
	<-time.After(2 * time.Second)
	if err := w.n.Run(ctx, schedule); err != nil {
		w.violation("%v", err)
	}
	w.c.starts.Wait()
	w.quiescent.Store(true)
	<-time.After(2*workloadTimeout + 3*time.Second) // let the sessions of crashed clients expire
	stop()
	final := w.checkConvergence(ctx)
	end()
	work.Wait()
	if err := w.rec.Check(final); err != nil {
		w.violation("%v", err)
	}
}

// createZnodes creates the znodes that the applications use.
func (w *agentWorkload) createZnodes(ctx context.Context) error {
	m := w.c.members[0]
	setup := w.rec.Client("setup", m.name, m.current().Tier())
	paths := slices.Concat([]string{"/locks", "/config", serviceDir}, strongPaths,
		cachedPaths)
	for _, path := range paths {
		txn := tiers.Txn{Ops: []tiers.Op{create(path, tiers.Persistent)}}
		tier := m.current().Tier()
		if slices.Contains(strongPaths, path) || slices.Contains(cachedPaths, path) {
			tier = setup // the history must contain every write to these paths
		}
		if _, err := tiers.Do(ctx, tier, txn); err != nil && !errors.Is(err, tiers.ErrNodeExists) {
			return err
		}
	}
	return nil
}

// checkConvergence runs after writes have stopped. It checks that every watcher has seen the last
// write and that every node lists the live services. It returns the final state for the history
// check.
func (w *agentWorkload) checkConvergence(ctx context.Context) history.Options {
	o := history.Options{UniqueData: true, Final: make(map[string]history.Znode)}
	w.await("writes still in flight", func() string {
		if n := w.busy.Load(); n > 0 {
			return fmt.Sprintf("%d, want 0", n)
		}
		return ""
	})
	for _, path := range slices.Concat(strongPaths, cachedPaths) {
		q := tiers.Query{Path: path, Want: tiers.WantData, Fresh: true}
		v, err := w.c.members[0].current().Tier().Read(ctx, q)
		if err != nil {
			w.violation("final read failed: %v", err)
			return history.Options{UniqueData: true}
		}
		o.Final[path], o.FinalZxid = history.Znode{Data: v.Data, Stat: v.Stat},
			max(o.FinalZxid, v.Zxid)
	}
	for _, a := range w.agents {
		a.mu.Lock()
		p, followers := a.now, a.followers
		a.mu.Unlock()
		if p == nil {
			w.violation("agent failed to start: %s", a.name)
			continue
		}
		for _, f := range followers {
			w.await("watch event lost", func() string {
				if seen, is := f.last(), o.Final[f.path].Stat.Mzxid; seen != is {
					return fmt.Sprintf("%s last read %s at mzxid %v, want %v", a.name,
						f.path, seen, is)
				}
				return ""
			})
		}
		w.await("services differ", func() string { return w.services(ctx, a.name, p.Tier()) })
	}
	for _, m := range w.c.members {
		w.await("services differ", func() string { return w.services(ctx, m.name, m.current().Tier()) })
	}
	return o
}

// services describes how the service list at t differs from the live clients, or returns "".
func (w *agentWorkload) services(ctx context.Context, at string, t tiers.Tier) string {
	v, err := t.Read(ctx, tiers.Query{Path: serviceDir, Want: tiers.WantChildren})
	if err != nil || len(v.Children) != len(w.clients) {
		return fmt.Sprintf("%s lists %v, %v", at, v.Children, err)
	}
	for _, y := range w.clients {
		v, err := t.Read(ctx, tiers.Query{Path: y.owns[0]})
		if id := y.id(); err != nil || v.Stat.EphemeralOwner != id {
			return fmt.Sprintf("%s lists %s with owner %v, want %v (error %v)", at, y.name,
				v.Stat.EphemeralOwner, id,
				err)
		}
	}
	return ""
}

// await records a violation unless the check returns "" within five seconds.
func (w *agentWorkload) await(desc string, check func() string) {
	for end := time.Now().Add(5 * time.Second); ; <-time.After(20 * time.Millisecond) {
		cause := check()
		if cause == "" {
			return
		}
		if time.Now().After(end) {
			w.violation("%s: %s", desc, cause)
			return
		}
	}
}
