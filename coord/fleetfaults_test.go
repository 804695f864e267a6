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
	"testing/synctest"
	"time"

	"github.com/strata-coord/strata/agent"
	nemesis "github.com/strata-coord/strata/internal/testkit/faults"
	"github.com/strata-coord/strata/internal/testkit/simdisk"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/tiertest/history"
)

var (
	fleetSeed = flag.Uint64("fleet.seed", 1,
		"the first seed of TestFleetFaults; 0: a new one, by the clock")
	fleetSeeds = flag.Uint64("fleet.seeds", 1, "how many seeds TestFleetFaults runs")
	fleetTime  = flag.Duration("fleet.time", 0,
		"TestFleetFaults goes on with new seeds for that long, by the real clock")
	fleetFaults = flag.Duration("fleet.faults", 20*time.Second,
		"how long the faults of each seed of TestFleetFaults last, in fake time")
)

// TestFleetFaults runs clusters with agents under faults, a seed each, and checks what the agents'
// programs see. With odd seeds members only restart, and nothing may be lost. See
// docs/internals/fault-testing.md.
func TestFleetFaults(t *testing.T) {
	first, begun := *fleetSeed, time.Now()
	if first == 0 {
		first = uint64(begun.Unix())
		t.Logf("-fleet.seed %d", first)
	}
	n := uint64(0)
	for ; n < *fleetSeeds || time.Since(begun) < *fleetTime; n++ {
		t.Run(fmt.Sprint(first+n), func(t *testing.T) {
			wrong, story := crowdTrial{
				seed: first + n, steady: (first+n)%2 == 1, length: *fleetFaults,
			}.run(t)
			if len(wrong) > 0 {
				t.Errorf("%s\n%v", strings.Join(wrong, "\n"), story)
			} else {
				t.Log(story)
			}
		})
	}
	t.Logf("%d seeds in %v", n, time.Since(begun).Round(time.Second))
}

// crowdTrial is a crowd, and what is done to it.
type crowdTrial struct {
	seed   uint64
	steady bool
	length time.Duration // of the faults
	// faults makes the schedule; nil: crowd.schedule.
	faults func(*crowd) nemesis.Schedule
	// open starts an agent; nil: agent.Open.
	open func(context.Context, agent.Config) (program, error)
}

// run returns what went wrong, and the story.
func (x crowdTrial) run(t *testing.T) (wrong []string, story nemesis.Report) {
	disks := t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		w := &crowd{seed: x.seed, steady: x.steady, rec: history.New(), open: x.open}
		if w.open == nil {
			w.open = func(ctx context.Context, cfg agent.Config) (program, error) {
				return agent.Open(ctx, cfg)
			}
		}
		w.promises.init(w.complain)
		w.c = layLifeCluster(t, x.seed, 3, disks, w.tune)
		for i, m := range w.c.members {
			m.disk = simdisk.New(x.seed*16+uint64(i), 300*time.Microsecond)
		}
		w.c.begin()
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
			w.done[didWrite].Load(), w.done[didRead].Load(), w.done[didLock].Load(),
			w.done[didMove].Load())
		wrong, story = w.wrong, w.n.Report()
	})
	return wrong, story
}

// live has agents and clients live under faults, and judges what they saw.
func (w *crowd) live(ctx context.Context, schedule nemesis.Schedule) {
	if err := w.furnish(ctx); err != nil {
		w.complain("the cluster does not begin: %v", err)
	}
	writing, stop := context.WithCancel(ctx)
	defer stop()
	w.writing = writing
	living, end := context.WithCancel(ctx)
	defer end()
	for i := range 3 {
		w.agents = append(w.agents, newCrowdAgent(w, i))
	}
	for i := range 4 {
		w.clients = append(w.clients, newCrowdClient(w, i))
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
		w.complain("%v", err)
	}
	w.c.starts.Wait()
	w.calm.Store(true)
	<-time.After(2*crowdTimeout + 3*time.Second) // until those have ended that are dead
	stop()
	truth := w.settle(ctx)
	end()
	work.Wait()
	if err := w.rec.Check(truth); err != nil {
		w.complain("%v", err)
	}
}

// furnish makes what the programs use.
func (w *crowd) furnish(ctx context.Context) error {
	m := w.c.members[0]
	setup := w.rec.Client("setup", m.name, m.now().Tier())
	paths := slices.Concat([]string{"/locks", "/config", lifeServices}, crowdRegisters,
		crowdConfigs)
	for _, path := range paths {
		txn := tiers.Txn{Ops: []tiers.Op{create(path, tiers.Persistent)}}
		tier := m.now().Tier()
		if slices.Contains(crowdRegisters, path) || slices.Contains(crowdConfigs, path) {
			tier = setup // all of what the history is to judge
		}
		if _, err := tiers.Do(ctx, tier, txn); err != nil && !errors.Is(err, tiers.ErrNodeExists) {
			return err
		}
	}
	return nil
}

// settle checks, when nothing is written any more, that all have seen what was written last, and
// that all show the services that live. It returns the truth about what the history is to judge.
func (w *crowd) settle(ctx context.Context) history.Options {
	o := history.Options{UniqueData: true, Final: make(map[string]history.Znode)}
	w.await("writes are answered", func() string {
		if n := w.busy.Load(); n > 0 {
			return fmt.Sprintf("%d are not", n)
		}
		return ""
	})
	for _, path := range slices.Concat(crowdRegisters, crowdConfigs) {
		q := tiers.Query{Path: path, Want: tiers.WantData, Fresh: true}
		v, err := w.c.members[0].now().Tier().Read(ctx, q)
		if err != nil {
			w.complain("a member that does not serve: %v", err)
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
			w.complain("an agent that does not start: %s", a.name)
			continue
		}
		for _, f := range followers {
			w.await("a lost change", func() string {
				if seen, is := f.last(), o.Final[f.path].Stat.Mzxid; seen != is {
					return fmt.Sprintf("%s has seen %s of %v, and was not told of %v", a.name,
						f.path, seen, is)
				}
				return ""
			})
		}
		w.await("services differ", func() string { return w.services(ctx, a.name, p.Tier()) })
	}
	for _, m := range w.c.members {
		w.await("services differ", func() string { return w.services(ctx, m.name, m.now().Tier()) })
	}
	return o
}

// services tells what is wrong with the list of services that a tier shows.
func (w *crowd) services(ctx context.Context, at string, t tiers.Tier) string {
	v, err := t.Read(ctx, tiers.Query{Path: lifeServices, Want: tiers.WantChildren})
	if err != nil || len(v.Children) != len(w.clients) {
		return fmt.Sprintf("%s lists %v, %v", at, v.Children, err)
	}
	for _, y := range w.clients {
		v, err := t.Read(ctx, tiers.Query{Path: y.owns[0]})
		if id := y.id(); err != nil || v.Stat.EphemeralOwner != id {
			return fmt.Sprintf("%s shows %s of %v, and %v has it: %v", at, y.name,
				v.Stat.EphemeralOwner, id,
				err)
		}
	}
	return ""
}

// await gives something that is wrong five seconds to come right.
func (w *crowd) await(what string, wrong func() string) {
	for end := time.Now().Add(5 * time.Second); ; <-time.After(20 * time.Millisecond) {
		why := wrong()
		if why == "" {
			return
		}
		if time.Now().After(end) {
			w.complain("%s: %s", what, why)
			return
		}
	}
}
