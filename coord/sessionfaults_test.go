package coord

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"math"
	"math/rand/v2"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/testkit/faketime"
	nemesis "github.com/strata-coord/strata/internal/testkit/faults"
	"github.com/strata-coord/strata/internal/testkit/longtest"
	"github.com/strata-coord/strata/tiers"
)

var (
	lifeSeeds = flag.Uint64("life.seeds", 1,
		"how many seeds TestSessionAndEphemeralsShareLifetime runs")
	lifeSeed = flag.Uint64(
		"life.seed", 2,
		"first seed of TestSessionAndEphemeralsShareLifetime; 0 derives it from the clock",
	)
)

// sessionTrial is one run of a cluster with registered clients under a fault schedule.
type sessionTrial struct {
	seed   uint64
	rounds int
	faults func(*rand.Rand) nemesis.Schedule
	// steady means that no session may expire, and that every member must list every registration.
	steady bool
	tune   func(*Config)
	timing nemesis.Timing // only of the links, because the members use real files
}

const serviceDir = "/services/api"

// run returns the violations and the log of injected faults.
func (x sessionTrial) run(t *testing.T) (violations []string, report nemesis.Report) {
	faketime.Test(t, func(t *testing.T) {
		c := newTestCluster(t, x.seed, 3, x.tune)
		defer c.close()
		c.net.SetDistances(x.timing.Link)
		n := nemesis.New(c, x.seed)
		c.began = time.Now()
		var mu sync.Mutex
		violation := func(format string, args ...any) {
			mu.Lock()
			defer mu.Unlock()
			if len(violations) < 10 {
				violations = append(violations, fmt.Sprintf(format, args...))
				n.Say("VIOLATION "+format, args...)
			}
		}
		for _, path := range []string{"/locks", serviceDir} {
			until(t, path+" exists", func() bool {
				create := create(path, tiers.Persistent)
				_, err := tiers.Do(t.Context(), c.members[0].current().Tier(),
					tiers.Txn{Ops: []tiers.Op{create}})
				return err == nil || errors.Is(err, tiers.ErrNodeExists)
			})
		}
		ctx, cancel := context.WithCancel(t.Context())
		var clients []*sessionClient
		var work sync.WaitGroup
		for i := range 8 {
			y := &sessionClient{c: c, name: fmt.Sprintf("c%d",
				i), rand: rand.New(rand.NewPCG(x.seed, uint64(i))),
				violation: violation, missing: make(map[string]time.Time), lastHeartbeat: time.Now()}
			y.owns = []string{serviceDir + "/" + y.name}
			if i%2 == 0 {
				y.owns = append(y.owns, "/locks/"+y.name)
			}
			clients = append(clients, y)
			work.Go(func() { y.run(ctx) })
		}
		if x.steady {
			work.Go(func() { checkRegistrationsVisible(ctx, c, clients, violation) })
		}
		stats := &statChecker{violation: violation, steady: x.steady, seen: make(map[statKey]string)}
		for _, m := range c.members {
			work.Go(func() { stats.follow(ctx, m) })
		}
		<-time.After(3 * time.Second)
		for range x.rounds {
			if err := n.Run(t.Context(), x.faults(n.Rand())); err != nil {
				violation("%v", err)
			}
			c.starts.Wait()
			<-time.After(3 * clientTimeout)
			checkAgreement(t, c, clients, violation)
			stats.checkAgreement(t.Context(), c)
		}
		cancel()
		work.Wait()
		lost, moves := 0, 0
		for _, y := range clients {
			lost, moves = lost+y.lost, moves+y.moves
		}
		n.Say("clients were attached %d times, and lost %d sessions", moves, lost)
		if x.steady {
			for _, y := range clients {
				if y.lost > 0 {
					violation("session lost: %s has lost %d", y.name, y.lost)
				}
			}
		}
		// The clients have stopped. Crash a member too: its restart must not revive their
		// registrations.
		dead := c.members[x.seed%3]
		c.Kill(dead.name, 0)
		c.starts.Wait()
		for range 2 {
			<-time.After(3 * clientTimeout)
			for _, m := range c.members {
				if n := m.current(); n == nil {
					continue
				} else if left := listInstances(t, n); len(left) > 0 {
					violation("orphaned znodes: %s lists %v", m.name, left)
				}
			}
			if !c.Running(dead.name) {
				if err := c.Start(dead.name); err != nil {
					violation("%v", err)
				}
				c.starts.Wait()
			}
		}
		report = n.Report()
		for _, y := range clients {
			if slices.ContainsFunc(violations, regexp.MustCompile(`\b`+y.name+`\b`).MatchString) {
				report.Story = append(report.Story, y.events...)
			}
		}
	})
	return violations, report
}

// listInstances returns the registered instances at n and their owners, or nil on error.
func listInstances(t *testing.T, n *Node) map[string]tiers.SessionID {
	v, err := n.Tier().Read(t.Context(), tiers.Query{Path: serviceDir, Want: tiers.WantChildren})
	if err != nil {
		return nil
	}
	owners := make(map[string]tiers.SessionID)
	for _, name := range v.Children {
		if v, err := n.Tier().Read(t.Context(),
			tiers.Query{Path: serviceDir + "/" + name}); err == nil {
			owners[name] = v.Stat.EphemeralOwner
		}
	}
	return owners
}

// checkRegistrationsVisible polls all members and reports any that lacks a registration.
func checkRegistrationsVisible(ctx context.Context, c *testCluster, clients []*sessionClient,
	violation func(string, ...any)) {
	for ctx.Err() == nil {
		for _, m := range c.members {
			n := m.current()
			if n == nil {
				continue
			}
			v, err := n.Tier().Read(ctx, tiers.Query{Path: serviceDir, Want: tiers.WantChildren})
			for _, y := range clients {
				_, since := y.state()
				if err == nil && !since.IsZero() && time.Since(since) > 2*time.Second &&
					!slices.Contains(v.Children, y.name) {
					violation("registration missing: %s is missing at %s", y.name, m.name)
				}
			}
		}
		select {
		case <-ctx.Done():
		case <-time.After(200 * time.Millisecond):
		}
	}
}

// checkAgreement checks that every member lists exactly the znodes of the clients' current
// sessions. Call it after all faults have healed.
func checkAgreement(t *testing.T, c *testCluster, clients []*sessionClient,
	violation func(string, ...any)) {
	for _, m := range c.members {
		got := listInstances(t, m.current())
		for _, y := range clients {
			id, _ := y.state()
			if got[y.name] != id {
				violation("members differ: %s lists %s with owner %v, want %v",
					m.name, y.name, got[y.name], id)
			}
			delete(got, y.name)
		}
		if len(got) > 0 {
			violation("orphaned znodes: %s lists %v", m.name, got)
		}
	}
}

// withClockJumps adds temporary clock jumps of seconds to years to a schedule.
func withClockJumps(r *rand.Rand, s nemesis.Schedule) nemesis.Schedule {
	for range r.IntN(4) {
		by := time.Duration(float64(time.Second) * math.Pow(10, 8.2*r.Float64())) // up to five years
		if r.IntN(2) == 0 {
			by = -by
		}
		s.Steps = append(s.Steps, nemesis.Step{At: time.Duration(r.Int64N(int64(s.Length))),
			For: time.Duration(r.Int64N(int64(s.Length))), Fault: nemesis.ClockJump{By: by.Round(time.Second)}})
	}
	slices.SortStableFunc(s.Steps, func(a, b nemesis.Step) int { return cmp.Compare(a.At, b.At) })
	return s
}

// restartSchedule stops and kills single members or all of them, sometimes for longer than the
// session timeout.
func restartSchedule(r *rand.Rand) nemesis.Schedule {
	return withClockJumps(r, nemesis.Generate(r,
		nemesis.Options{Length: time.Minute, Gap: 12 * time.Second, Longest: 25 * time.Second,
			Make: func(r *rand.Rand) nemesis.Fault {
				switch r.IntN(5) {
				case 0:
					return nemesis.Kill{All: true}
				case 1:
					return nemesis.Kill{Who: nemesis.Leader}
				case 2, 3:
					return nemesis.Stop{}
				}
				return nemesis.Kill{}
			}}))
}

// partitionSchedule restarts members during a partition that outlasts the session timeout.
func partitionSchedule(r *rand.Rand) nemesis.Schedule {
	s := nemesis.Schedule{Length: time.Minute}
	cut := nemesis.Partition{Shape: []nemesis.Cut{nemesis.Symmetric, nemesis.Isolate,
		nemesis.Bridge}[r.IntN(3)]}
	s.Steps = append(s.Steps, nemesis.Step{At: time.Second,
		For: clientTimeout + time.Duration(r.Int64N(int64(2*clientTimeout))), Fault: cut})
	for at := time.Duration(0); at < 40*time.Second; at += time.Duration(r.Int64N(int64(20 * time.Second))) {
		f := []nemesis.Fault{nemesis.Kill{}, nemesis.Kill{All: true}, nemesis.Stop{},
			nemesis.Reset{}}[r.IntN(4)]
		s.Steps = append(s.Steps, nemesis.Step{At: 2*time.Second + at,
			For: time.Duration(r.Int64N(int64(15 * time.Second))), Fault: f})
	}
	return withClockJumps(r, s)
}

// noQuorumSchedule leaves no side of a partition with a quorum, while clients move between the
// sides.
func noQuorumSchedule(r *rand.Rand) nemesis.Schedule {
	length := clientTimeout + time.Duration(r.Int64N(int64(3*clientTimeout)))
	return withClockJumps(r, nemesis.Schedule{Length: time.Minute, Steps: []nemesis.Step{
		{At: time.Second, For: length, Fault: nemesis.Kill{Who: nemesis.Follower}},
		{At: 2 * time.Second, For: length, Fault: nemesis.Partition{Shape: nemesis.Isolate}},
	}})
}

// TestSessionAndEphemeralsShareLifetime checks under faults that a session and its ephemeral znodes
// have the same lifetime. With odd seeds, members only restart and no session may expire.
func TestSessionAndEphemeralsShareLifetime(t *testing.T) {
	longtest.Search(t)
	first := *lifeSeed
	if first == 0 {
		first = uint64(time.Now().Unix())
		t.Logf("-life.seed %d", first)
	}
	for seed := first; seed < first+*lifeSeeds; seed++ {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			x := sessionTrial{
				seed: seed, rounds: 3, faults: restartSchedule, steady: true,
				timing: nemesis.NewTiming(seed),
			}
			switch seed % 4 {
			case 0:
				x.faults, x.steady = partitionSchedule, false
			case 2:
				x.faults, x.steady = noQuorumSchedule, false
			}
			violations, report := x.run(t)
			if len(violations) > 0 {
				t.Errorf("%s\n%v", strings.Join(violations, "\n"), report)
			} else {
				t.Log(report)
			}
		})
	}
}
