package server

import (
	"bytes"
	"context"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/strata-coord/strata/coord"
	"github.com/strata-coord/strata/coord/coordtest"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/internal/testkit/faults"
	"github.com/strata-coord/strata/internal/testkit/faults/lockholders"
	"github.com/strata-coord/strata/internal/testkit/faults/savedreads"
	"github.com/strata-coord/strata/internal/testkit/faults/searchcluster"
	"github.com/strata-coord/strata/internal/testkit/faults/sessionorder"
	"github.com/strata-coord/strata/internal/testkit/faults/wiretap"
	"github.com/strata-coord/strata/internal/testkit/longtest"
	"github.com/strata-coord/strata/tiers"
)

var (
	holdersSeed  = flag.Uint64("holders.seed", 1, "the first seed of TestLockHolders")
	holdersSeeds = flag.Uint64("holders.seeds", 1, "the number of seeds that TestLockHolders runs")
	holdersTime  = flag.Duration("holders.time", 0, "run further seeds until this time has passed")
)

const (
	holderRounds = 4
	// holderRecoveryLimit is the fake time that the cluster may take to regain its quorum after a
	// round, and that the clients may take to finish after the last one.
	holderRecoveryLimit = 150 * time.Second
)

// TestLockHolders checks mutual exclusion and fencing tokens while Go, ZooKeeper and HTTP clients
// compete for locks at members, at agents and behind a relay. It runs the clients of the searches
// in package coord/lock on the servers of TestSessionOrder. See docs/internals/fault-testing.md.
func TestLockHolders(t *testing.T) {
	checked := longtest.SafetySearch(t,
		"Go grants at members", "Go grants at agents", "Go grants behind a relay", "lost Go locks",
		"ZooKeeper grants at members", "ZooKeeper grants at agents", "ZooKeeper grants behind a relay",
		"HTTP grants at members", "HTTP grants at agents", "HTTP grants behind a relay",
		movedRenewals, movedReleases, attachedRenewals, unattachedRenewals+"at members",
		unattachedRenewals+"at agents", unattachedRenewals+"behind a relay",
		"resumed ZooKeeper holders", "demotions", "route moves", "restores", "ended sessions",
		flappingExpiries,
		wiretap.DirectRounds, wiretap.OverlappingRounds, wiretap.PipelinedAppends, wiretap.Resends,
		searchcluster.CachedReads, searchcluster.AgentResends, searchcluster.SuspendedVoters,
		savedreads.Reads, savedreads.Batches, savedreads.Refusals)
	end := time.Now().Add(*holdersTime)
	for seed := *holdersSeed; seed < *holdersSeed+*holdersSeeds || time.Now().Before(end); seed++ {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			faketime.Test(t, func(t *testing.T) {
				if err := newHolderRun(t, seed, checked).run(); err != nil {
					t.Errorf("seed %d violates %v", seed, err)
				}
			})
		})
	}
}

// holderRun is the simulation of one seed.
type holderRun struct {
	t        *testing.T
	scenario sessionorder.Scenario
	cluster  *nemesisCluster
	ledger   *lockholders.Ledger
	checked  *longtest.Coverage
	bug      holderBug // nil except in TestInjectedBugsBreakHTTPLocks
	// restores enables restores. They end the sessions of all holders, which can hide other bugs.
	restores bool
	backup   bytes.Buffer // taken before the first fault
	draining atomic.Bool  // the faults have ended, and the clients start no new lock requests
	// unfinished has the names of the clients that have not yet seen draining between two requests.
	unfinished sync.Map
}

// newHolderRun starts three to five members, a relay, an agent, and an agent behind the relay.
func newHolderRun(t *testing.T, seed uint64, checked *longtest.Coverage) *holderRun {
	s := sessionorder.Scenario{
		Seed: seed, Members: []int{5, 3, 4}[seed%3], Relays: 1, Agents: 2, DirectAgents: 1,
	}
	// A fourth member joins three founders, so that the leader suspends a voter that is down.
	oddFounders := coordtest.Configure(func(_ int, cfg *coord.Config) {
		cfg.BootstrapExpect = s.Members - 1 + s.Members%2
	})
	x := &holderRun{
		t: t, scenario: s, cluster: newNemesisCluster(t, s, checked, nil, oddFounders),
		ledger: lockholders.NewLedger(), checked: checked, restores: seed%4 < 2,
	}
	if seed%2 == 1 {
		x.cluster.SetLatency(time.Millisecond, 30*time.Millisecond)
	}
	for _, path := range append([]string{holderConfigPath}, sharedLocks...) {
		if _, err := x.cluster.Node(0).Put(t.Context(), path, nil); err != nil {
			t.Fatalf("create %s: %v", path, err)
		}
	}
	return x
}

// run returns the violation that the ledger finds, and reports other failures to the test.
func (x *holderRun) run() error {
	ctx, stop := context.WithCancel(x.t.Context())
	var clients sync.WaitGroup
	defer clients.Wait()
	defer stop()
	load := startExtraLoad(x.t, x.scenario, x.cluster.simulation, x.checked)
	x.startGoClients()
	for i := range zooKeeperHolders {
		client := x.newZooKeeperClient(i)
		clients.Go(func() { client.Run(ctx) })
	}
	x.serveHTTP()
	for i := range httpHolders {
		clients.Go(func() { x.contendOverHTTP(ctx, i) })
	}
	time.Sleep(5 * time.Second)
	if _, err := x.cluster.Node(0).Backup(ctx, &x.backup, false); err != nil {
		x.t.Fatalf("back up the healthy cluster: %v", err)
	}
	if err := x.injectFaults(ctx); err != nil {
		longtest.Livenessf(x.t, "seed %d: %v", x.scenario.Seed, err)
	} else if err := x.drain(ctx); err != nil {
		longtest.Livenessf(x.t, "seed %d: %v", x.scenario.Seed, err)
	} else if load != nil {
		if err := awaitRecovery(x.checkFinished); err != nil {
			longtest.Livenessf(x.t, "seed %d: %v", x.scenario.Seed, err)
		}
		stop()
		clients.Wait()
		load.checkCalm()
	}
	return x.ledger.Check()
}

// injectFaults runs the rounds of overlapping faults. It returns an error if the cluster does not
// recover after one.
func (x *holderRun) injectFaults(ctx context.Context) error {
	nemesis := faults.New(x.cluster, x.scenario.Seed)
	nemesis.Note = x.ledger.Note
	r := nemesis.Rand()
	for round := range holderRounds {
		err := nemesis.Run(ctx, faults.Generate(r, faults.Options{
			Length: 30 * time.Second, Gap: 4 * time.Second, Longest: time.Minute, Make: x.newFault,
		}))
		x.cluster.operations.Wait()
		if err == nil {
			err = awaitRecovery(func() error { return x.cluster.quorumErr(ctx) })
		}
		if err != nil {
			return fmt.Errorf("%w\n%v", err, nemesis.Report())
		}
		x.cluster.restartAgents()
		x.ledger.Note("end a session without other faults")
		x.endSession(r, x.randomMember(r))
		if round != int(x.scenario.Seed%holderRounds) {
			time.Sleep(randomDuration(r, 10*time.Second))
		} else if err := x.restartWithoutQuorum(ctx, r); err != nil {
			return err
		}
	}
	if x.scenario.Members == 4 {
		if err := x.flapSpareVoter(ctx, r); err != nil {
			return err
		}
	}
	if x.restores { // the other faults abort most restores
		x.ledger.Note("restore without other faults")
		x.restore(r)
		x.cluster.operations.Wait()
		time.Sleep(5 * time.Second)
	}
	return nil
}

// drain lets the clients finish their lock requests. It returns an error if a znode remains.
func (x *holderRun) drain(ctx context.Context) error {
	x.draining.Store(true)
	return awaitRecovery(func() error {
		for _, queue := range lockQueues() {
			names, err := x.cluster.Node(0).Children(ctx, queue)
			if err != nil && !errors.Is(err, tiers.ErrNoNode) {
				return err
			}
			if len(names) > 0 {
				return fmt.Errorf("children of %s = %q, want none", queue, names)
			}
		}
		return nil
	})
}

// checkFinished returns an error if a client is stuck, even one without a znode.
func (x *holderRun) checkFinished() error {
	for name := range x.unfinished.Range {
		return fmt.Errorf("client %s has not finished", name)
	}
	return nil
}

// awaitRecovery polls until check succeeds. It returns the last error after holderRecoveryLimit.
func awaitRecovery(check func() error) error {
	for start := time.Now(); ; time.Sleep(time.Second) {
		err := check()
		if err == nil {
			return nil
		}
		if time.Since(start) > holderRecoveryLimit {
			return fmt.Errorf("%v after the faults: %w", holderRecoveryLimit, err)
		}
	}
}

func randomDuration(r *rand.Rand, limit time.Duration) time.Duration {
	return time.Duration(r.Int64N(int64(limit)))
}

func randomChoice[T any](r *rand.Rand, choices ...T) T { return choices[r.IntN(len(choices))] }
