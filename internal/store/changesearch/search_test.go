package changesearch

import (
	"bytes"
	"context"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"sort"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/strata-coord/strata"
	"github.com/strata-coord/strata/agent"
	"github.com/strata-coord/strata/coord"
	"github.com/strata-coord/strata/coord/coordtest"
	"github.com/strata-coord/strata/coord/data"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/internal/testkit/faults/searchcluster"
	"github.com/strata-coord/strata/internal/testkit/faults/wiretap"
	"github.com/strata-coord/strata/internal/testkit/longtest"
	"github.com/strata-coord/strata/tiers"
)

var (
	firstSeed = flag.Uint64("changes.seed", 1, "the first seed of TestChangeConsumers")
	seeds     = flag.Uint64("changes.seeds", 1, "the number of seeds that TestChangeConsumers runs")
	duration  = flag.Duration("changes.time", 0, "run further seeds until this time has passed")
)

const (
	members, relay, nodes = 3, 4, 6 // node 3 is an agent, and node 5 one behind the relay
	root, journal         = "/s", "/s/journal/"
	memoryLimit           = 64 << 20 // a member takes a snapshot after writes of an eighth of this
)

var (
	routes = []string{"/s/strong", "/s/readonly"}
	places = [nodes]string{"at members", "at members", "at members", "at agents", "at agents", "behind a relay"}
)

// TestChangeConsumers compares the consumers of change logs with the committed history.
func TestChangeConsumers(t *testing.T) {
	checked := longtest.SafetySearch(t, "commits at members", "commits at agents", "commits behind a relay",
		"hidden changes", "session ends", "TTL expiries", "compacted consumers", "cursors before a restore",
		wiretap.SnapshotInstalls)
	end := time.Now().Add(*duration)
	for seed := *firstSeed; seed < *firstSeed+*seeds || time.Now().Before(end); seed++ {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			if err := run(t, seed, checked); err != nil {
				t.Errorf("seed %d: %v", seed, err)
			}
		})
	}
}

// search is the simulation of one seed.
type search struct {
	*coordtest.Cluster
	t        *testing.T
	rand     *rand.Rand
	checked  *longtest.Coverage
	capacity int64 // of each log

	active         atomic.Bool // the clients may start a step
	busy, writeIDs atomic.Int64

	mu         sync.Mutex // guards the fields below; the first three cover only the current round
	writes     []*write
	readings   []*reading
	cursors    []tiers.Zxid
	violations []error
}

// run simulates one seed, and returns its first violations.
func run(t *testing.T, seed uint64, checked *longtest.Coverage) error {
	s := &search{rand: rand.New(rand.NewPCG(seed, 1)), checked: checked}
	s.capacity = pick[int64](s.rand, 16, 32, 128) << 10
	faketime.Test(t, func(t *testing.T) {
		s.start(t, seed)
		for range 2 {
			s.round()
		}
	})
	return errors.Join(s.violations[:min(len(s.violations), 10)]...)
}

func (s *search) start(t *testing.T, seed uint64) {
	s.t, s.Cluster = t, coordtest.NewCluster(t, members, coordtest.Seed(seed), searchcluster.Option(t, seed, s.checked),
		coordtest.Configure(func(_ int, cfg *coord.Config) {
			cfg.MemoryLimit = memoryLimit
			cfg.InitialRoutes = []coord.Route{
				{Prefix: routes[0], Tier: coord.TierStrong, Changes: s.capacity},
				{Prefix: routes[1], Tier: coord.TierReadonly, Changes: s.capacity},
			}
		}))
	s.AddAgent()
	s.AddAgent(func(cfg *agent.Config) { cfg.Listen = s.Host(relay) + ":7400" })
	s.AddAgent(func(cfg *agent.Config) { cfg.Members = []string{s.Host(relay) + ":7400"} })
	s.WaitReady()
	for _, path := range []string{root + "/journal", routes[0] + "/a", routes[0] + "/b", routes[1] + "/a", routes[1] + "/b"} {
		s.put(0, path, nil)
	}
	for i := range nodes {
		s.loop(i, s.write)
		s.loop(i, s.consume)
		s.loop(i, s.consume)
	}
}

// round runs the clients under faults, checks what they have read, and restores a backup.
func (s *search) round() {
	first, _ := s.settle()
	s.writes, s.readings, s.cursors = nil, nil, []tiers.Zxid{first.zxid}
	s.active.Store(true)
	s.RandomFaults(30 * time.Second)
	var backup bytes.Buffer
	_, err := s.Node(s.Leader()).Backup(s.t.Context(), &backup, false)
	s.must(err)
	s.outrun(pick(s.rand, s.Leader(), s.rand.IntN(members)))
	s.active.Store(false)

	last, final := s.settle()
	h, err := replay(first, s.writes, final)
	s.must(err)
	for path, want := range last.state {
		if got := h[len(h)-1].state; got[path] != want || len(got) != len(last.state) {
			s.t.Fatalf("the model has %d znodes and %s = %#v, want %d and %#v", len(got), path, got[path], len(last.state), want)
		}
	}
	s.audit(h, last.zxid)
	for _, r := range s.readings {
		if err := h.check(r, s.capacity); err != nil {
			s.violate("node %d: Changes(%s, %v): %v", r.node, r.path, r.after, err)
		}
		s.count(r)
	}
	s.restore(&backup, last.zxid)
}

// outrun disables a member while the others take two snapshots, so that it must install one. A
// member retains the Raft log since its previous snapshot, and at least 64 entries.
func (s *search) outrun(victim int) {
	if s.rand.IntN(2) == 0 {
		s.Crash(victim)
		defer s.Restart(victim)
	} else {
		s.Isolate(victim)
		defer s.Heal()
	}
	for range 2 {
		leader := s.Leader()
		for range 64 {
			s.put(leader, "/ballast", make([]byte, memoryLimit/8/64))
		}
		time.Sleep(2 * time.Second)
	}
}

// settle waits until no client runs and no znode can expire. It returns the state of the routes,
// and all znodes below root.
func (s *search) settle() (commit, map[string]data.Znode) {
	for s.busy.Load() > 0 {
		time.Sleep(101 * time.Millisecond)
	}
	s.WaitReady()
	super := superuser{s.Node(s.Leader())}
	for ; ; time.Sleep(time.Second) {
		subtree, err := data.GetSubtree(s.t.Context(), super, root)
		s.must(err)
		all, expiring := map[string]data.Znode{}, false
		for _, z := range subtree.Znodes {
			all[z.Path] = z
			expiring = expiring || z.Name() == "t" || z.Stat.EphemeralOwner != 0
		}
		if expiring {
			continue
		}

		c := commit{zxid: subtree.Zxid, state: map[string]znode{}}
		for path, z := range all {
			if tiers.AtOrBelow(path, routes[0]) || tiers.AtOrBelow(path, routes[1]) {
				v, err := super.Tier().Read(s.t.Context(), tiers.Query{Path: path, Want: tiers.WantACL})
				s.must(err)
				model := znodeOf(z)
				model.unreadable = v.ACL[0].Perms&tiers.PermRead == 0
				c.state[path] = model
			}
		}
		s.WaitReady()
		return c, all
	}
}

type superuser struct{ data.Tree }

func (s superuser) Tier() tiers.Tier { return tiers.As(s.Tree.Tier(), tiers.Identity{Scheme: "super"}) }

// audit reads each log from its oldest valid cursor, which all nodes must agree on, to its end.
func (s *search) audit(h history, end tiers.Zxid) {
	for _, route := range routes {
		var oldest [nodes]int
		for i := range nodes {
			oldest[i] = sort.Search(len(h), func(k int) bool {
				if h[k].zxid == end {
					return true
				}
				r := s.read(s.t.Context(), i, route, h[k].zxid, func(z tiers.Zxid) bool { return z < end })
				r.settled = true
				s.record(r)
				return r.compacted.IsZero()
			})
			if oldest[i] != oldest[0] {
				s.violate("the oldest cursor of %s is commit %d at node %d, but %d at node 0", route, oldest[i], i, oldest[0])
			}
		}
	}
	s.compareMembers()
}

// restore checks that a restore ends waiting consumers, and invalidates the latest cursor at all
// nodes, including a member that was down.
func (s *search) restore(backup *bytes.Buffer, cursor tiers.Zxid) {
	ctx, cancel := context.WithTimeout(s.t.Context(), 5*time.Minute)
	var consumers sync.WaitGroup
	defer consumers.Wait()
	defer cancel()
	consume := func(i int) {
		for _, route := range routes {
			consumers.Go(func() {
				if s.read(ctx, i, route, cursor, func(tiers.Zxid) bool { return true }).compacted.IsZero() {
					s.violate("node %d: the cursor %v of %s has survived a restore", i, cursor, route)
				}
				s.checked.Add("cursors before a restore", 1)
			})
		}
	}

	down := s.rand.IntN(members)
	s.Crash(down)
	for i := range nodes {
		if i != down {
			consume(i)
		}
	}
	time.Sleep(time.Second)
	_, err := s.Node(s.Leader()).Restore(ctx, backup)
	s.must(err)
	s.Restart(down)
	for i := range nodes {
		consume(i)
	}
	consumers.Wait()
	s.WaitReady()
	s.compareMembers()
}

func (s *search) compareMembers() {
	report, err := s.Node(s.Leader()).CompareMembers(s.t.Context(), 10)
	s.must(err)
	for _, m := range report.Members {
		if m.Checksum != report.Members[0].Checksum {
			s.violate("the members' checksums differ: %+v", report.Members)
		}
	}
}

// count adds r to the coverage, unless it belongs to the audit.
func (s *search) count(r *reading) {
	if r.settled {
		return
	}
	if !r.compacted.IsZero() {
		s.checked.Add("compacted consumers", 1)
	}
	for _, c := range r.commits {
		s.checked.Add("commits "+places[r.node], min(1, len(c.Changes)))
		s.checked.Add("hidden changes", c.Hidden)
		for _, x := range c.Changes {
			switch x.Old.Name() {
			case "e":
				s.checked.Add("session ends", 1)
			case "t":
				s.checked.Add("TTL expiries", 1)
			}
		}
	}
}

func (s *search) client(i int) strata.Client {
	if i < members {
		return s.Node(i)
	}
	return s.Agent(i)
}

func (s *search) put(i int, path string, value []byte) {
	s.t.Helper()
	_, err := s.Node(i).Put(s.t.Context(), path, value)
	s.must(err)
}

func (s *search) must(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

func (s *search) violate(format string, args ...any) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.violations = append(s.violations, fmt.Errorf(format, args...))
}
