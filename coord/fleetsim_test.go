package coord

import (
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/strata-coord/strata/internal/testkit/simnet"
)

// fleetSim is a service of many instances on a simulated network and real disks. To be used in a
// synctest bubble.
type fleetSim struct {
	t     *testing.T
	net   *simnet.Net
	disks string
	join  []string
	tune  func(i int, c *Config)

	mu    sync.Mutex
	nodes map[int]*Node // those that run; guarded by mu
	dirs  map[int]int   // how many directories an instance has had; guarded by mu
}

// inFleet runs f on fake time, with a fleet whose seeds are the first instances. No instance runs
// yet.
func inFleet(t *testing.T, seed uint64, seeds int, f func(t *testing.T, s *fleetSim)) {
	disks := t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		s := &fleetSim{
			t: t, net: simnet.New(seed), disks: disks, nodes: make(map[int]*Node),
			dirs: make(map[int]int),
		}
		s.net.SetDelay(0, 2*time.Millisecond)
		for i := range seeds {
			s.join = append(s.join, fleetHost(i)+":7400")
		}
		defer func() {
			s.each(s.running(), func(i int) { s.kill(i) })
			<-time.After(time.Minute) // memberlist does not wait for its last probe
		}()
		f(t, s)
	})
}

func fleetHost(i int) string { return fmt.Sprintf("10.1.%d.%d", i/200, i%200+1) }

// start starts an instance, from its directory.
func (s *fleetSim) start(i int) {
	s.mu.Lock()
	dir := filepath.Join(s.disks, fmt.Sprintf("%d-%d", i, s.dirs[i]))
	s.mu.Unlock()
	host := fleetHost(i)
	s.net.Up(host)
	cfg := Config{
		Name: fmt.Sprintf("i%d", i), Role: Auto, Dir: dir, Bind: host + ":7400", Join: s.join,
		Network: s.net.Host(host), Tick: time.Second, ReplaceAfter: 5 * time.Second,
		Logger: testLogger(fmt.Sprint("i", i)),
	}
	if s.tune != nil {
		s.tune(i, &cfg)
	}
	n, err := Open(s.t.Context(), cfg)
	if err != nil {
		s.t.Errorf("start %d: %v", i, err)
		return
	}
	s.mu.Lock()
	s.nodes[i] = n
	s.mu.Unlock()
}

// each runs f for each of the instances at once.
func (s *fleetSim) each(is []int, f func(i int)) {
	var work sync.WaitGroup
	for _, i := range is {
		work.Go(func() { f(i) })
	}
	work.Wait()
}

func (s *fleetSim) node(i int) *Node {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.nodes[i]
}

func (s *fleetSim) remove(i int) *Node {
	s.mu.Lock()
	defer s.mu.Unlock()
	n := s.nodes[i]
	delete(s.nodes, i)
	return n
}

// running returns the instances that run.
func (s *fleetSim) running() (is []int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for i := range s.nodes {
		is = append(is, i)
	}
	slices.Sort(is)
	return is
}

// kill ends an instance as a crash would.
func (s *fleetSim) kill(i int) {
	n := s.remove(i)
	s.net.Down(fleetHost(i))
	if err := n.Abort(); err != nil {
		s.t.Errorf("kill %d: %v", i, err)
	}
}

// stop ends an instance as a deployment does.
func (s *fleetSim) stop(i int) {
	if err := s.remove(i).Close(); err != nil {
		s.t.Errorf("stop %d: %v", i, err)
	}
}

// lose takes the directory of an instance that does not run.
func (s *fleetSim) lose(i int) {
	s.mu.Lock()
	s.dirs[i]++
	s.mu.Unlock()
}

// voters are the instances that have a vote, by the configuration of the one that leads.
func (s *fleetSim) voters() (is []int) {
	names := make(map[string]int)
	for _, i := range s.running() {
		names[s.node(i).Name()] = i
	}
	for _, i := range s.running() {
		m := s.node(i).member()
		if m == nil || !m.strong.Leads() {
			continue
		}
		for _, x := range m.strong.Servers() {
			if at, runs := names[x.Name]; runs && x.Voter {
				is = append(is, at)
			} else if x.Voter {
				is = append(is, -1)
			}
		}
		slices.Sort(is)
		return is
	}
	return nil
}

// rests waits until exactly that many instances vote, all of them alive, and the others are agents.
func (s *fleetSim) rests(voters int) {
	s.t.Helper()
	until(s.t, fmt.Sprintf("%d instances vote", voters), func() bool {
		vs := s.voters()
		if len(vs) != voters || slices.Contains(vs, -1) {
			return false
		}
		// What raft has is not committed yet; this is.
		told := s.node(vs[0]).Membership()
		if voters > 1 && strings.Count(told, "server.") != voters {
			return false
		}
		members := 0
		for _, i := range s.running() {
			if s.node(i).member() != nil {
				members++
			}
			if s.node(i).ReadyErr() != nil {
				return false
			}
		}
		return members == voters
	})
}
