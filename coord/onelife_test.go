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
	"testing/synctest"
	"time"

	nemesis "github.com/strata-coord/strata/internal/testkit/faults"
	"github.com/strata-coord/strata/tiers"
)

var (
	lifeSeeds = flag.Uint64("life.seeds", 1, "how many seeds TestOneLife runs")
	lifeSeed  = flag.Uint64(
		"life.seed", 2, "the first seed of TestOneLife; 0: a new one, by the clock",
	)
)

// lifeTrial is a cluster with registered clients, and what is done to it.
type lifeTrial struct {
	seed   uint64
	rounds int
	faults func(*rand.Rand) nemesis.Schedule
	// steady: whatever happens, no member may miss a registration, nor any session end.
	steady bool
	tune   func(*Config)
}

const lifeServices = "/services/api"

// run returns what went wrong, and the story.
func (x lifeTrial) run(t *testing.T) (wrong []string, story nemesis.Report) {
	disks := t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		c := newLifeCluster(t, x.seed, 3, disks, x.tune)
		defer c.close()
		n := nemesis.New(c, x.seed)
		c.begun = time.Now()
		var mu sync.Mutex
		complain := func(format string, args ...any) {
			mu.Lock()
			defer mu.Unlock()
			if len(wrong) < 10 {
				wrong = append(wrong, fmt.Sprintf(format, args...))
				n.Say("WRONG "+format, args...)
			}
		}
		for _, path := range []string{"/locks", lifeServices} {
			until(t, path+" is there", func() bool {
				create := create(path, tiers.Persistent)
				_, err := tiers.Do(t.Context(), c.members[0].now().Tier(), tiers.Txn{Ops: []tiers.Op{create}})
				return err == nil || errors.Is(err, tiers.ErrNodeExists)
			})
		}
		ctx, cancel := context.WithCancel(t.Context())
		var clients []*lifeClient
		var work sync.WaitGroup
		for i := range 8 {
			y := &lifeClient{c: c, name: fmt.Sprintf("c%d", i), rand: rand.New(rand.NewPCG(x.seed, uint64(i))),
				wrong: complain, missing: make(map[string]time.Time), heard: time.Now()}
			y.owns = []string{lifeServices + "/" + y.name}
			if i%2 == 0 {
				y.owns = append(y.owns, "/locks/"+y.name)
			}
			clients = append(clients, y)
			work.Go(func() { y.run(ctx) })
		}
		if x.steady {
			work.Go(func() { watchAll(ctx, c, clients, complain) })
		}
		stats := &lifeStats{wrong: complain, steady: x.steady, seen: make(map[statKey]string)}
		for _, m := range c.members {
			work.Go(func() { stats.follow(ctx, m) })
		}
		<-time.After(3 * time.Second)
		for range x.rounds {
			if err := n.Run(t.Context(), x.faults(n.Rand())); err != nil {
				complain("%v", err)
			}
			c.starts.Wait()
			<-time.After(3 * lifeTimeout)
			agree(t, c, clients, complain)
			stats.agree(t.Context(), c)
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
					complain("a lost session: %s has lost %d", y.name, y.lost)
				}
			}
		}
		// All clients are dead, and a member with them. It does not bring them back.
		dead := c.members[x.seed%3]
		c.Kill(dead.name, 0)
		c.starts.Wait()
		for range 2 {
			<-time.After(3 * lifeTimeout)
			for _, m := range c.members {
				if n := m.now(); n == nil {
					continue
				} else if left := listed(t, n); len(left) > 0 {
					complain("znodes without their sessions: %s lists %v", m.name, left)
				}
			}
			if !c.Running(dead.name) {
				if err := c.Start(dead.name); err != nil {
					complain("%v", err)
				}
				c.starts.Wait()
			}
		}
		story = n.Report()
		for _, y := range clients {
			if slices.ContainsFunc(wrong, regexp.MustCompile(`\b`+y.name+`\b`).MatchString) {
				story.Story = append(story.Story, y.diary...)
			}
		}
	})
	return wrong, story
}

// listed is what a member shows of the services, with their owners.
func listed(t *testing.T, n *Node) map[string]tiers.SessionID {
	v, err := n.Tier().Read(t.Context(), tiers.Query{Path: lifeServices, Want: tiers.WantChildren})
	if err != nil {
		return nil
	}
	owners := make(map[string]tiers.SessionID)
	for _, name := range v.Children {
		if v, err := n.Tier().Read(t.Context(), tiers.Query{Path: lifeServices + "/" + name}); err == nil {
			owners[name] = v.Stat.EphemeralOwner
		}
	}
	return owners
}

// watchAll sees to it that no member ever misses a registration.
func watchAll(ctx context.Context, c *lifeCluster, clients []*lifeClient, wrong func(string, ...any)) {
	for ctx.Err() == nil {
		for _, m := range c.members {
			n := m.now()
			if n == nil {
				continue
			}
			v, err := n.Tier().Read(ctx, tiers.Query{Path: lifeServices, Want: tiers.WantChildren})
			for _, y := range clients {
				_, since := y.state()
				if err == nil && !since.IsZero() && time.Since(since) > 2*time.Second && !slices.Contains(v.Children, y.name) {
					wrong("a registration out of sight: %s is missing at %s", y.name, m.name)
				}
			}
		}
		select {
		case <-ctx.Done():
		case <-time.After(200 * time.Millisecond):
		}
	}
}

// agree checks, some time after everything is healed, that all members show the same, and exactly
// what belongs to the clients' sessions.
func agree(t *testing.T, c *lifeCluster, clients []*lifeClient, wrong func(string, ...any)) {
	for _, m := range c.members {
		got := listed(t, m.now())
		for _, y := range clients {
			id, _ := y.state()
			if got[y.name] != id {
				wrong("members differ: %s shows %s of session %v, and it has %v", m.name, y.name, got[y.name], id)
			}
			delete(got, y.name)
		}
		if len(got) > 0 {
			wrong("znodes without their sessions: %s lists %v", m.name, got)
		}
	}
}

// wrongClocks adds clocks that jump, by seconds to years, and are set right again.
func wrongClocks(r *rand.Rand, s nemesis.Schedule) nemesis.Schedule {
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

// restarts stops and kills members, one by one and all at once, for up to longer than a timeout.
func restarts(r *rand.Rand) nemesis.Schedule {
	return wrongClocks(r, nemesis.Generate(r, nemesis.Options{Length: time.Minute, Gap: 12 * time.Second, Longest: 25 * time.Second,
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

// cuts last longer than every timeout, with restarts meanwhile.
func cuts(r *rand.Rand) nemesis.Schedule {
	s := nemesis.Schedule{Length: time.Minute}
	cut := nemesis.Partition{Shape: []nemesis.Cut{nemesis.Symmetric, nemesis.Isolate, nemesis.Bridge}[r.IntN(3)]}
	s.Steps = append(s.Steps, nemesis.Step{At: time.Second, For: lifeTimeout + time.Duration(r.Int64N(int64(2*lifeTimeout))), Fault: cut})
	for at := time.Duration(0); at < 40*time.Second; at += time.Duration(r.Int64N(int64(20 * time.Second))) {
		f := []nemesis.Fault{nemesis.Kill{}, nemesis.Kill{All: true}, nemesis.Stop{}, nemesis.Reset{}}[r.IntN(4)]
		s.Steps = append(s.Steps, nemesis.Step{At: 2*time.Second + at, For: time.Duration(r.Int64N(int64(15 * time.Second))), Fault: f})
	}
	return wrongClocks(r, s)
}

// visits are cuts without a majority, during which clients go from one side to the other and back.
func visits(r *rand.Rand) nemesis.Schedule {
	length := lifeTimeout + time.Duration(r.Int64N(int64(3*lifeTimeout)))
	return wrongClocks(r, nemesis.Schedule{Length: time.Minute, Steps: []nemesis.Step{
		{At: time.Second, For: length, Fault: nemesis.Kill{Who: nemesis.Follower}},
		{At: 2 * time.Second, For: length, Fault: nemesis.Partition{Shape: nemesis.Isolate}},
	}})
}

// TestOneLife runs whole clusters under faults, a seed each, with registered clients: a session and
// what it owns live and end together. With odd seeds members only restart, and nothing may end.
func TestOneLife(t *testing.T) {
	first := *lifeSeed
	if first == 0 {
		first = uint64(time.Now().Unix())
		t.Logf("-life.seed %d", first)
	}
	for seed := first; seed < first+*lifeSeeds; seed++ {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			x := lifeTrial{seed: seed, rounds: 3, faults: restarts, steady: true}
			switch seed % 4 {
			case 0:
				x.faults, x.steady = cuts, false
			case 2:
				x.faults, x.steady = visits, false
			}
			wrong, story := x.run(t)
			if len(wrong) > 0 {
				t.Errorf("%s\n%v", strings.Join(wrong, "\n"), story)
			} else {
				t.Log(story)
			}
		})
	}
}
