package applications

import (
	"context"
	"fmt"
	"strconv"
	"sync"
	"time"

	"github.com/strata-coord/strata/coord/shard"
)

const (
	storeShards = 12
	storeCopies = 2 // of each shard
	storeZones  = 3
	// storeCapacity lets the four processes of two zones hold all copies, and one more each.
	storeCapacity = storeShards*storeCopies/4 + 1
	loadTime      = 4 * time.Second // longer than a restart
	restartGrace  = 20 * time.Second
)

// store keeps its shards only in the memory of its processes, and follows the guide to sharding.
// A process serves a request only if it has loaded the shard and is its only primary. Without
// faults, no process exceeds its capacity, and a new copy always finds another one from which to
// load, even during a rolling restart.
type store struct {
	env     *Env
	path    string
	probe   bool           // a deploy waits for Instance.ReadyErr, instead of the group's moves
	closing sync.WaitGroup // the calls of Instance.Close

	mu      sync.Mutex
	zones   map[string]int           // by process name
	running map[string]*storeProcess // by process name
	filled  [storeShards]bool        // the shard has had a loaded copy
	served  int
}

// storeProcess is the memory of one process. The mutex of its store guards the mutable fields.
type storeProcess struct {
	Process
	instance *shard.Instance // nil until Join has returned
	// Each map holds the contexts of the running callbacks, by shard. A copy counts toward the
	// capacity while it is loading, and a role ends as soon as its context is done.
	assigned, loaded, primary map[int]context.Context
}

func newStore(env *Env, probe bool) *store {
	return &store{
		env: env, path: env.lockPath("store"), probe: probe,
		zones: make(map[string]int), running: make(map[string]*storeProcess),
	}
}

func (s *store) String() string { return "the store " + s.path }

// Setup stores nothing, because the first instance creates the group.
func (s *store) Setup(context.Context, Client) error { return nil }

func (s *store) Run(ctx context.Context, p Process) {
	for ; ctx.Err() == nil; s.env.pause(ctx) {
		s.env.failed(ctx, p, "join "+s.path, s.serve(ctx, p))
	}
}

// serve joins the group, and sends requests to its own instance until ctx is done.
func (s *store) serve(ctx context.Context, p Process) error {
	sp := &storeProcess{
		Process: p, assigned: make(map[int]context.Context),
		loaded: make(map[int]context.Context), primary: make(map[int]context.Context),
	}
	s.mu.Lock()
	if _, ok := s.zones[p.Name]; !ok {
		s.zones[p.Name] = len(s.zones) % storeZones
	}
	zone := s.zones[p.Name]
	s.running[p.Name] = sp
	s.mu.Unlock()
	defer func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		delete(s.running, p.Name)
	}()
	instance, err := shard.Join(ctx, p, s.path, shard.Config{
		Spec: shard.Spec{Shards: storeShards, Secondaries: storeCopies - 1},
		Name: p.Name, Zone: fmt.Sprint("zone", zone),
		MaxCopies: storeCapacity, RestartGrace: restartGrace,
		Replica: func(ctx context.Context, n int, ready func()) { s.replicate(ctx, sp, n, ready) },
		Primary: func(ctx context.Context, n int, _ int64, ready func()) {
			s.mu.Lock()
			sp.primary[n] = ctx
			s.mu.Unlock()
			ready()
			<-ctx.Done()
		},
	})
	if err != nil {
		return err
	}
	// A crash waits for Run, and Close would delay it until the session has expired.
	defer s.closing.Go(func() { _ = instance.Close() })
	s.mu.Lock()
	sp.instance = instance
	s.mu.Unlock()
	for ; ctx.Err() == nil; s.env.pause(ctx) {
		s.request(ctx, sp, strconv.Itoa(s.env.intN(1000)))
	}
	return nil
}

func active(role context.Context) bool { return role != nil && role.Err() == nil }

// replicate is the Replica callback.
func (s *store) replicate(ctx context.Context, sp *storeProcess, n int, ready func()) {
	s.mu.Lock()
	sp.assigned[n] = ctx
	held := 0
	for _, role := range sp.assigned {
		if active(role) {
			held++
		}
	}
	s.mu.Unlock()
	if held > storeCapacity && !s.env.Faults {
		s.env.Violation("%s: holds %d copies of %v, want at most %d", sp.Name, held, s, storeCapacity)
	}
	sleep(ctx, loadTime)
	s.mu.Lock()
	if active(ctx) && s.running[sp.Name] == sp {
		if s.filled[n] && s.loadedCopies(n) == 0 && !s.env.Faults {
			s.env.Violation("%s: %v has lost all copies of shard %d", sp.Name, s, n)
		}
		sp.loaded[n], s.filled[n] = ctx, true
		s.env.Count(loadedCopies, 1)
	}
	s.mu.Unlock()
	ready()
	<-ctx.Done()
}

// loadedCopies counts the running processes that have loaded a shard. The caller must hold mu.
func (s *store) loadedCopies(n int) (copies int) {
	for _, sp := range s.running {
		if active(sp.loaded[n]) {
			copies++
		}
	}
	return copies
}

// primaries returns the running processes that are a shard's primary. The caller must hold mu.
func (s *store) primaries(n int) (names []string) {
	for name, sp := range s.running {
		if active(sp.primary[n]) {
			names = append(names, name)
		}
	}
	return names
}

// request checks a request for key, if the process's instance admits it.
func (s *store) request(ctx context.Context, sp *storeProcess, key string) {
	admitted, done, err := sp.instance.Admit(ctx, key, 0)
	if err != nil {
		return // the key belongs to another instance
	}
	defer done()
	grant, _ := shard.FromContext(admitted)
	s.mu.Lock()
	defer s.mu.Unlock()
	loaded, primaries := active(sp.loaded[grant.Shard]), s.primaries(grant.Shard)
	switch {
	case !active(admitted):
		return
	case !loaded:
		s.env.Violation("%s: serves shard %d of %v without a copy", sp.Name, grant.Shard, s)
	case len(primaries) > 1:
		s.env.Violation("shard %d of %v has the primaries %v, want one", grant.Shard, s, primaries)
	}
	s.served++
	s.env.Count(shardRequests, 1)
}

func (s *store) Started(ctx context.Context, name string) bool {
	s.mu.Lock()
	sp := s.running[name]
	joined := sp != nil && sp.instance != nil
	s.mu.Unlock()
	if !joined {
		return false
	}
	if s.probe {
		return sp.instance.ReadyErr() == nil
	}
	status, err := shard.Inspect(ctx, sp, s.path)
	return err == nil && len(status.Moves) == 0
}

func (s *store) Progress() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.served
}

func (s *store) Finish() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	for n := range storeShards {
		if s.loadedCopies(n) != storeCopies || len(s.primaries(n)) == 0 {
			return false
		}
	}
	for _, sp := range s.running {
		if sp.instance == nil || sp.instance.ReadyErr() != nil {
			return false
		}
	}
	return true
}

// Check only waits for the instances to leave, because the store has no state without them.
func (s *store) Check(context.Context, Client) error {
	s.closing.Wait()
	return nil
}
