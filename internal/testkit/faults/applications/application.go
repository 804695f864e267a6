package applications

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/strata-coord/strata"
	"github.com/strata-coord/strata/coord/data"
)

// Client is a *coord.Node or an *agent.Agent.
type Client interface {
	strata.Client
	ReadyErr() error
	QuorumLost() bool
}

// Process is one instance of a program, and the node that it uses.
type Process struct {
	Client
	Name  string // unique among the running processes
	Place string // describes the kind of node, such as "at agents"
	// SavedCache is set if the node has started from a saved cache of the whole readonly route, during
	// an outage that lasts for another [OutageLength].
	SavedCache bool
}

// OutageLength is enough time for a process to start, and to give up a call that needs a quorum.
const OutageLength = 15 * time.Second

// offline reports whether the node's reads may be older than what the process has seen.
func (p Process) offline() bool { return p.ReadyErr() != nil || p.QuorumLost() }

// errOffline replaces the result of a read that the process does not trust.
var errOffline = errors.New("the node was offline during the read")

// get is data.Get, but fails with errOffline instead of returning a result of an offline node.
func (p Process) get(ctx context.Context, path string) (string, error) {
	wasOffline := p.offline()
	value, _, err := data.Get(ctx, p, path)
	if wasOffline || p.offline() {
		return "", errOffline
	}
	return string(value), err
}

// getHeld is data.Get with the context of a lock, whose result is valid even at an offline node.
func (p Process) getHeld(ctx context.Context, path string) (string, error) {
	value, _, err := data.Get(ctx, p, path)
	return string(value), err
}

// preload reads paths often enough for an agent to cache them, as in a long-running program.
func (p Process) preload(ctx context.Context, paths ...string) {
	for range 2 {
		for _, path := range paths {
			_, _, _ = data.Get(ctx, p, path) // the program's later reads report errors
		}
	}
	sleep(ctx, time.Second)
}

// Application is a distributed program with an invariant. Its methods are safe for concurrent use.
type Application interface {
	fmt.Stringer
	// Setup creates the application's znodes. In an empty Env, every process calls it, so it may fail
	// with strata.ErrNodeExists.
	Setup(ctx context.Context, c Client) error
	// Run is one process of the application. It returns when ctx is done.
	Run(ctx context.Context, p Process)
	// Progress returns the units of work that the processes have completed.
	Progress() int
	// Finish reports whether the work that the processes have begun is complete. Once it has been
	// called, they need not begin more.
	Finish() bool
	// Check verifies the final state, after all processes have returned. It reports violations to the
	// Env, and returns an error only if it cannot read that state.
	Check(ctx context.Context, c Client) error
}

// Deployable is an Application whose state survives a rolling restart, even if its processes crash.
type Deployable interface {
	Application
	// Started reports whether the named process has started so far that the next may be restarted.
	Started(ctx context.Context, name string) bool
}

// Env is what the applications of one phase of a search share.
type Env struct {
	// Name distinguishes the znodes of this phase from those of others.
	Name string
	// Faults is set if nodes and links can fail.
	Faults bool
	// Empty is set if nothing is stored when the processes start.
	Empty bool
	// Stagger is the longest time by which a process's start is delayed.
	Stagger time.Duration
	// Pace is the longest time for which a process works or rests between two requests.
	Pace time.Duration
	// Violation reports a broken invariant, and Count adds to one of the [Subjects].
	Violation func(format string, args ...any)
	Count     func(subject string, n int)

	mu   sync.Mutex
	rand *rand.Rand // guarded by mu
}

// These are subjects that the applications count.
const (
	transfers       = "transfers"
	audits          = "audits"
	jobs            = "completed jobs"
	indexMarks      = "marks of an index"
	sharedReads     = "reads under a shared lock"
	unknownOutcomes = "unknown outcomes"

	releases          = "releases"
	rollbacks         = "rollbacks"
	completedRollouts = "completed rollouts"
	withdrawnRollouts = "withdrawn rollouts"
	snapshots         = "changed snapshots of a group"
	offlineSnapshots  = "snapshots from a saved cache"
	loadedCopies      = "loaded copies"
	shardRequests     = "requests to shards"
	emptyStarts       = "starts with nothing stored"
	staggeredStarts   = "staggered starts"
)

// Subjects returns the subjects that the applications count, if they run in the given places.
func Subjects(places ...string) []string {
	all := []string{
		transfers, audits, jobs, indexMarks, sharedReads, unknownOutcomes,
		releases, rollbacks, completedRollouts, withdrawnRollouts, snapshots, offlineSnapshots,
		loadedCopies, shardRequests, emptyStarts, staggeredStarts,
	}
	for _, g := range guards {
		all = append(all, "increments under "+g.name)
	}
	for _, place := range places {
		all = append(all, "increments "+place)
	}
	return all
}

// All returns new instances of all applications. The seed selects their routes.
func All(env *Env, seed uint64) []Application {
	env.rand = rand.New(rand.NewPCG(seed, 0))
	all := []Application{newBank(env), newQueue(env), newIndex(env)}
	for _, g := range guards {
		all = append(all, newCounter(env, g))
	}
	return append(all, newFlags(env), newStore(env, seed%2 == 0))
}

// Run starts a process of app as the Env prescribes, and returns when ctx is done.
func (e *Env) Run(ctx context.Context, app Application, p Process) {
	if e.Stagger > 0 && !p.SavedCache {
		sleep(ctx, time.Duration(e.intN(int(e.Stagger))))
		e.Count(staggeredStarts, 1)
	}
	for ; e.Empty && ctx.Err() == nil; e.pause(ctx) {
		err := app.Setup(ctx, p)
		if errors.Is(err, strata.ErrNodeExists) || !e.failed(ctx, p, "set up "+app.String(), err) {
			e.Count(emptyStarts, 1)
			break
		}
	}
	if ctx.Err() == nil {
		app.Run(ctx, p)
	}
}

// intN returns a random number in [0, n).
func (e *Env) intN(n int) int {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.rand.IntN(n)
}

// dataPath returns a path directly below a route, which agents cache as a subtree of its own. Most
// are on the readonly route.
func (e *Env) dataPath(name string) string {
	return []string{"/config/", "/config/", "/config/", "/data/"}[e.intN(4)] + e.Name + "-" + name
}

// lockPath returns a path on the strong or the readonly route.
func (e *Env) lockPath(name string) string {
	return []string{"/locks/", "/config/lock-"}[e.intN(2)] + e.Name + "-" + name
}

// pause waits for a random time up to Pace, or until ctx is done.
func (e *Env) pause(ctx context.Context) { sleep(ctx, time.Duration(1+e.intN(int(e.Pace)))) }

// failed reports whether a call with the given context has failed. Without faults, only the end of
// that context is an excuse.
func (e *Env) failed(ctx context.Context, p Process, call string, err error) bool {
	switch {
	case err == nil || ctx.Err() != nil:
	case !e.Faults:
		e.Violation("%s: %s failed without a fault: %v", p.Name, call, err)
	case errors.Is(err, strata.ErrUnknownOutcome):
		e.Count(unknownOutcomes, 1)
	}
	return err != nil
}

func sleep(ctx context.Context, d time.Duration) {
	select {
	case <-time.After(d):
	case <-ctx.Done():
	}
}
