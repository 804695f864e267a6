package sessionorder

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/jute"
	"github.com/strata-coord/strata/internal/testkit/longtest"
	"github.com/strata-coord/strata/internal/testkit/zkclient"
)

// Deployment controls the nodes of a [Scenario]. Only Dial is called concurrently.
type Deployment interface {
	// Dial connects to a node's ZooKeeper port. Block does not affect the connection.
	Dial(ctx context.Context, node int) (net.Conn, error)
	// Block drops the traffic from the first to the second node of each pair.
	Block(links [][2]int) (heal func())
	Pause(node int) (resume func())
	Stop(node int, graceful bool)
	Start(node int)
}

const (
	clients          = 6
	handshakeTimeout = 3 * time.Second
	// serviceTimeout limits the wait for a healthy deployment to serve a request.
	serviceTimeout = 5 * time.Minute
)

type run struct {
	t          *testing.T
	scenario   Scenario
	deployment Deployment
	shared     *group
	start      time.Time
	workers    sync.WaitGroup

	mu         sync.Mutex // guards the fields below, and all records in the history
	history    history
	clock      time.Duration
	lastID     int
	faultBegan time.Duration // when the latest fault began, or 0
	stops      int           // the number of times that a node was stopped
	// partitioned holds the members that blocked links separate from a quorum, and since when.
	partitioned map[int]time.Duration
	healed      time.Duration     // when that partition ended, or 0
	latestName  map[string]string // by directory, the znode that was most recently named
	suspects    map[*link]bool    // the connections in use that the server must close
	probes      snapshotProbes
}

// Run drives a new deployment with the scenario's clients and faults. It fails the test with the
// first violation of each class, and returns the numbers of responses and watch events that it has
// checked. It reports an overdue connection or an unavailable deployment with longtest.Livenessf.
func Run(t *testing.T, s Scenario, d Deployment) (responses, events int) {
	r := record(t, s, d)
	if r == nil {
		return 0, 0
	}
	responses, events = r.logTotals()
	if nodes, ok := d.(Restartable); ok {
		if n := newChecker(&r.history).countOfflineHolderReads(); n > 0 {
			nodes.Count(OfflineHolderReads, n)
		}
		if n := r.history.countScans(); n > 0 {
			nodes.Count(Scans, n)
		}
	}
	violations := check(&r.history)
	counts := map[string]int{}
	for _, v := range violations {
		counts[v.class()]++
	}
	slices.SortStableFunc(violations, func(a, b violation) int { return int(a.rule - b.rule) })
	for _, v := range violations {
		count := counts[v.class()]
		delete(counts, v.class())
		switch {
		case count == 0:
		case v.rule == lossCloses: // the only rule with a deadline
			longtest.Livenessf(t, "seed %d, first of %d violations of %v", s.Seed, count, v)
		default:
			t.Errorf("seed %d, first of %d violations of %v", s.Seed, count, v)
		}
	}
	return responses, events
}

// Violations is like [Run], but returns the violations instead of failing the test. It is for a
// deployment with an injected bug.
func Violations(t *testing.T, s Scenario, d Deployment) (all []string) {
	if r := record(t, s, d); r != nil {
		for _, v := range check(&r.history) {
			all = append(all, v.String())
		}
	}
	return all
}

// record returns a run with a complete history, or nil if the deployment was unavailable.
func record(t *testing.T, s Scenario, d Deployment) *run {
	r := &run{
		t: t, scenario: s, deployment: d, shared: new(group),
		latestName: map[string]string{}, suspects: map[*link]bool{}, probes: snapshotProbes{},
	}
	t.Log(s)
	if err := r.setUp(t.Context()); err != nil {
		longtest.Livenessf(t, "create the initial znodes: %v", err)
		return nil
	}
	r.drive(t.Context())
	r.removeProbes()
	journal, err := r.listJournal(t.Context())
	if err != nil {
		longtest.Livenessf(t, "list the journal: %v", err)
		return nil
	}
	if err := r.recordJournal(journal); err != nil {
		t.Fatalf("read the journal: %v", err)
	}
	return r
}

func (r *run) drive(ctx context.Context) {
	ctx, cancel := context.WithCancel(ctx)
	defer r.workers.Wait()
	defer cancel()
	rng := rand.New(rand.NewPCG(r.scenario.Seed, 0))
	r.start = time.Now()
	var all []*client
	for range clients {
		c := &client{run: r, rng: fork(rng), created: map[string]string{}}
		all = append(all, c)
		r.workers.Go(func() { c.loop(ctx) })
	}
	if nodes, ok := r.deployment.(Embedded); ok {
		for range goClients {
			c := &goClient{nodes: nodes}
			c.client = client{run: r, rng: fork(rng), created: map[string]string{}}
			all = append(all, &c.client)
			r.workers.Go(func() { c.loop(ctx) })
		}
	}
	r.workers.Go(func() { r.recordOutages(ctx) })
	(&nemesis{r, ctx, rng}).injectAll()
	// Let the clients observe the recovery, and the servers close the connections that they must.
	deadline := time.Now().Add(2 * streakDuration)
	for sleep(ctx, 2*time.Second) && r.hasSuspects() && time.Now().Before(deadline) {
	}
	if r.scenario.Stress.Progress {
		r.awaitProgress(ctx, all)
	}
}

func (r *run) hasSuspects() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return len(r.suspects) > 0
}

// upstreamOf implements [Embedded.Upstream] for all deployments. Unless the node runs in this
// process, any fault may have affected it. The caller holds r.mu.
func (r *run) upstreamOf(node int) int64 {
	if nodes, ok := r.deployment.(Embedded); ok {
		return nodes.Upstream(node)
	}
	if r.faultBegan != 0 {
		return 0
	}
	return 1
}

// now returns a new timestamp. The caller holds r.mu.
func (r *run) now() time.Duration {
	r.clock = max(r.clock+1, time.Since(r.start))
	return r.clock
}

// nextID returns a new request ID. The caller holds r.mu.
func (r *run) nextID() int {
	r.lastID++
	return r.lastID
}

func (r *run) logf(format string, args ...any) {
	r.t.Helper()
	r.t.Log(formatTime(time.Since(r.start)), fmt.Sprintf(format, args...))
}

// logTotals logs and returns the numbers of messages that the clients have received.
func (r *run) logTotals() (responses, events int) {
	codes := map[string]int{}
	for _, c := range r.history.connections {
		for _, m := range c.received {
			if m.request == nil {
				events++
			} else {
				responses++
				codes[m.request.code.String()]++
			}
		}
	}
	r.logf("%d connections, %d journal entries, %d events, responses: %v",
		len(r.history.connections), len(r.history.journal), events, codes)
	return responses, events
}

// dial connects to a node. If the znodes are protected, it authenticates the connection.
func (r *run) dial(ctx context.Context, node int, s zkclient.Session) (*zkclient.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, handshakeTimeout)
	defer cancel()
	conn, err := zkclient.Dial(ctx, func(ctx context.Context, _ string) (net.Conn, error) {
		return r.deployment.Dial(ctx, node)
	}, "", s)
	if err == nil && r.scenario.protected {
		user := credentials[uint64(conn.Session().ID)%uint64(len(credentials))]
		auth := jute.AuthRequest{Scheme: "digest", Auth: []byte(user)}
		conn.Send(jute.OpAuth, auth.Append(nil), func(zkclient.Reply) {})
	}
	return conn, err
}

// retry sends unrecorded requests in a new session, until all of them succeed or find that their
// znode exists. It returns the last response.
func (r *run) retry(ctx context.Context, node int, requests ...*request) (zkclient.Reply, error) {
	ctx, cancel := context.WithTimeout(ctx, serviceTimeout)
	defer cancel()
	attempt := func() (reply zkclient.Reply, err error) {
		conn, err := r.dial(ctx, node, zkclient.Session{Timeout: 30 * time.Second})
		if err != nil {
			return reply, err
		}
		defer conn.Close()
		defer context.AfterFunc(ctx, conn.Close)()
		for _, q := range requests {
			replies := make(chan zkclient.Reply, 1)
			conn.Send(q.op, encode(q, r.operations(q), 0), func(reply zkclient.Reply) { replies <- reply })
			reply = <-replies
			if err := errors.Join(reply.Err, decode(q, reply)); err != nil {
				return reply, err
			}
			if q.code != jute.CodeOK && q.code != jute.CodeNodeExists {
				return reply, fmt.Errorf("%v %v: %v", q.op, q.steps, q.code)
			}
		}
		return reply, nil
	}
	for {
		if reply, err := attempt(); err == nil || !sleep(ctx, 200*time.Millisecond) {
			return reply, err
		}
	}
}

// setUp creates the shared group, and waits until every endpoint serves it.
func (r *run) setUp(ctx context.Context) error {
	var requests []*request
	for _, znode := range []string{
		strongRoute, readonlyRoute, eventualRoute, journalDir, ephemeralDir, probePath,
	} {
		requests = append(requests, single(nil, jute.OpCreate, znode))
	}
	for _, route := range r.scenario.routes {
		if route != eventualRoute {
			r.shared.dirs = append(r.shared.dirs, route+"/shared")
			r.shared.setup = append(r.shared.setup, setupSteps(route+"/shared")...)
		}
	}
	r.history.groups = []*group{r.shared}
	requests = append(requests, &request{op: jute.OpMulti, steps: r.shared.setup})
	_, err := r.retry(ctx, 0, requests...)
	for _, node := range r.scenario.endpoints() {
		if err == nil {
			_, err = r.retry(ctx, node, single(nil, jute.OpSetData, probePath))
		}
	}
	return err
}

// listJournal lists the journal after a write, so that the list includes every write that a client
// has observed.
func (r *run) listJournal(ctx context.Context) ([]string, error) {
	reply, err := r.retry(ctx, 0,
		single(nil, jute.OpSetData, probePath), single(nil, jute.OpGetChildren, journalDir))
	if err != nil {
		return nil, err
	}
	return jute.NewDecoder(reply.Body).Strings(), nil
}

// recordJournal adds the journal's entries to the history, in the order of their creation.
func (r *run) recordJournal(names []string) error {
	slices.SortFunc(names, func(a, b string) int {
		return cmp.Compare(a[strings.IndexByte(a, '-')+1:], b[strings.IndexByte(b, '-')+1:])
	})
	for _, name := range names {
		var id int
		if _, err := fmt.Sscanf(name, journalEntry, &id); err != nil || id < 1 || id > r.lastID {
			return fmt.Errorf("no client created the entry %q", name)
		}
		r.history.journal = append(r.history.journal, id)
	}
	return nil
}

// sleep returns false if ctx is canceled.
func sleep(ctx context.Context, d time.Duration) bool {
	select {
	case <-time.After(d):
	case <-ctx.Done():
	}
	return ctx.Err() == nil
}

func between(rng *rand.Rand, low, high time.Duration) time.Duration {
	return low + time.Duration(rng.Int64N(int64(high-low)))
}

// fork returns an independent generator for another goroutine.
func fork(rng *rand.Rand) *rand.Rand { return rand.New(rand.NewPCG(rng.Uint64(), rng.Uint64())) }
