package coord

import (
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"
)

// testFleet runs instances with Role Auto on a testNetwork.
type testFleet struct {
	*testNetwork
	disks string
	join  []string
	tune  func(i int, c *Config)

	mu    sync.Mutex
	nodes map[int]*Node // running instances; guarded by mu
	dirs  map[int]int   // number of times each instance was wiped; guarded by mu
}

// withFleet runs f on fake time. The first instances are the seeds. None is started yet.
func withFleet(t *testing.T, seed uint64, seeds int, f func(t *testing.T, s *testFleet)) {
	withNetwork(t, seed, func(t *testing.T, w *testNetwork) {
		s := newTestFleet(w, seeds)
		defer func() { s.each(s.running(), s.kill) }()
		f(t, s)
	})
}

func newTestFleet(w *testNetwork, seeds int) *testFleet {
	s := &testFleet{
		testNetwork: w, disks: w.t.TempDir(), nodes: make(map[int]*Node), dirs: make(map[int]int),
	}
	s.net.SetDelay(0, 2*time.Millisecond)
	for i := range seeds {
		s.join = append(s.join, fleetHost(i)+":7400")
	}
	return s
}

func fleetHost(i int) string { return fmt.Sprintf("10.1.%d.%d", i/200, i%200+1) }

// dir returns the current directory of instance i.
func (s *testFleet) dir(i int) string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return filepath.Join(s.disks, fmt.Sprintf("%d-%d", i, s.dirs[i]))
}

// start starts instance i with its current directory.
func (s *testFleet) start(i int) {
	dir, host := s.dir(i), fleetHost(i)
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

// each calls f concurrently for the given instances, and waits.
func (s *testFleet) each(is []int, f func(i int)) {
	var work sync.WaitGroup
	for _, i := range is {
		work.Go(func() { f(i) })
	}
	work.Wait()
}

func (s *testFleet) node(i int) *Node {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.nodes[i]
}

// remove forgets a running instance, and returns it. It fails the test if the instance is not
// running, because a panic would discard the error of a failed start.
func (s *testFleet) remove(i int) *Node {
	s.mu.Lock()
	defer s.mu.Unlock()
	n := s.nodes[i]
	if n == nil {
		s.t.Fatalf("instance %d is not running", i)
	}
	delete(s.nodes, i)
	return n
}

// running returns the sorted indexes of the running instances.
func (s *testFleet) running() (is []int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for i := range s.nodes {
		is = append(is, i)
	}
	slices.Sort(is)
	return is
}

// kill crashes an instance.
func (s *testFleet) kill(i int) {
	n := s.remove(i)
	s.net.Down(fleetHost(i))
	if err := n.Abort(); err != nil {
		s.t.Errorf("kill %d: %v", i, err)
	}
}

// stop shuts an instance down gracefully.
func (s *testFleet) stop(i int) {
	if err := s.remove(i).Close(); err != nil {
		s.t.Errorf("stop %d: %v", i, err)
	}
}

// wipe gives a stopped instance an empty directory.
func (s *testFleet) wipe(i int) {
	s.mu.Lock()
	s.dirs[i]++
	s.mu.Unlock()
}

// voters returns the voters in the leader's configuration. A voter that is not running is -1.
func (s *testFleet) voters() (is []int) {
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

// awaitVoters waits until exactly the given number of instances are live voters, and the others are
// ready agents.
func (s *testFleet) awaitVoters(voters int) {
	s.t.Helper()
	until(s.t, fmt.Sprintf("%d instances vote", voters), func() bool {
		vs := s.voters()
		if len(vs) != voters || slices.Contains(vs, -1) {
			return false
		}
		// Raft's configuration may be uncommitted, but the published membership is committed.
		published := s.node(vs[0]).Membership()
		if voters > 1 && strings.Count(published, "server.") != voters {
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

// upTo returns the indexes 0 to n-1.
func upTo(n int) (is []int) {
	for i := range n {
		is = append(is, i)
	}
	return is
}
